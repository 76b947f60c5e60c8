//! What nodes say about their health, to and from the types of the wire.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::{NodeId, NodeIncarnation};

use super::generated;
use super::reports::{StopQuestion, StopTurn};
use crate::health::{AgedReport, DiskState, EchoReceipt, HealthReport, Sickness, StopStage, Verdict};

pub(super) fn nanos(time: Duration) -> u64 {
    u64::try_from(time.as_nanos()).unwrap_or(u64::MAX)
}

pub(super) fn receipt_to_wire(receipt: EchoReceipt) -> generated::EchoReceipt {
    generated::EchoReceipt {
        sent: receipt.sent.as_nanos(),
        held: nanos(receipt.held),
    }
}

pub(super) const fn receipt_from_wire(receipt: generated::EchoReceipt) -> EchoReceipt {
    EchoReceipt {
        sent: Monotonic::from_nanos(receipt.sent),
        held: Duration::from_nanos(receipt.held),
    }
}

pub(super) fn report_to_wire(aged: &AgedReport) -> generated::HealthReport {
    let report = &aged.report;
    let verdict = match report.verdict {
        Verdict::Fit => generated::Verdict::Fit,
        Verdict::SlowDisk => generated::Verdict::SlowDisk,
        Verdict::Leaving => generated::Verdict::Leaving,
        Verdict::Sick(Sickness::Disk) => generated::Verdict::SickDisk,
        Verdict::Sick(Sickness::Link) => generated::Verdict::SickLink,
        Verdict::Out(Sickness::Disk) => generated::Verdict::OutDisk,
        Verdict::Out(Sickness::Link) => generated::Verdict::OutLink,
        Verdict::Recovering(Sickness::Disk) => generated::Verdict::RecoveringDisk,
        Verdict::Recovering(Sickness::Link) => generated::Verdict::RecoveringLink,
        Verdict::NoMajority => generated::Verdict::NoMajority,
        Verdict::Silent => generated::Verdict::Unspecified,
    };
    let disk = match report.disk {
        DiskState::Fast => generated::DiskState::Fast,
        DiskState::Doubtful => generated::DiskState::Doubtful,
        DiskState::Slow => generated::DiskState::Slow,
        DiskState::Stuck => generated::DiskState::Stuck,
    };
    generated::HealthReport {
        node: aged.node.get(),
        incarnation: aged.incarnation.get(),
        made: aged.made.as_nanos(),
        age: nanos(aged.age),
        verdict: verdict as i32,
        reaches_majority: report.reaches_majority,
        disk: disk as i32,
        doubtful_links: report.doubtful_links.iter().map(|node| node.get()).collect(),
        link_delays: report
            .link_delays_ms
            .iter()
            .map(|(node, millis)| generated::LinkDelay {
                node: node.get(),
                millis: *millis,
            })
            .collect(),
        stuck_links: report.stuck_links.iter().map(|node| node.get()).collect(),
    }
}

/// `None` for a report with a value that this release does not know.
pub(super) fn report_from_wire(wire: generated::HealthReport) -> Option<AgedReport> {
    let verdict = match wire.verdict() {
        generated::Verdict::Fit => Verdict::Fit,
        generated::Verdict::SlowDisk => Verdict::SlowDisk,
        generated::Verdict::Leaving => Verdict::Leaving,
        generated::Verdict::SickDisk => Verdict::Sick(Sickness::Disk),
        generated::Verdict::SickLink => Verdict::Sick(Sickness::Link),
        generated::Verdict::OutDisk => Verdict::Out(Sickness::Disk),
        generated::Verdict::OutLink => Verdict::Out(Sickness::Link),
        generated::Verdict::RecoveringDisk => Verdict::Recovering(Sickness::Disk),
        generated::Verdict::RecoveringLink => Verdict::Recovering(Sickness::Link),
        generated::Verdict::NoMajority => Verdict::NoMajority,
        generated::Verdict::Unspecified => return None,
    };
    let disk = match wire.disk() {
        generated::DiskState::Fast => DiskState::Fast,
        generated::DiskState::Doubtful => DiskState::Doubtful,
        generated::DiskState::Slow => DiskState::Slow,
        generated::DiskState::Stuck => DiskState::Stuck,
        generated::DiskState::Unspecified => return None,
    };
    Some(AgedReport {
        node: NodeId::new(wire.node),
        incarnation: NodeIncarnation::new(wire.incarnation),
        made: Monotonic::from_nanos(wire.made),
        age: Duration::from_nanos(wire.age),
        report: HealthReport {
            verdict,
            reaches_majority: wire.reaches_majority,
            disk,
            doubtful_links: wire.doubtful_links.into_iter().map(NodeId::new).collect(),
            link_delays_ms: wire
                .link_delays
                .iter()
                .map(|delay| (NodeId::new(delay.node), delay.millis))
                .collect(),
            stuck_links: wire.stuck_links.into_iter().map(NodeId::new).collect(),
        },
    })
}

pub(super) const fn stage_to_wire(stage: StopStage) -> generated::StopStage {
    match stage {
        StopStage::Staying => generated::StopStage::Unspecified,
        StopStage::Waiting => generated::StopStage::Waiting,
        StopStage::Claimed => generated::StopStage::Claimed,
        StopStage::Leaving => generated::StopStage::Leaving,
    }
}

pub(super) const fn stage_from_wire(stage: generated::StopStage) -> StopStage {
    match stage {
        generated::StopStage::Unspecified => StopStage::Staying,
        generated::StopStage::Waiting => StopStage::Waiting,
        generated::StopStage::Claimed => StopStage::Claimed,
        generated::StopStage::Leaving => StopStage::Leaving,
    }
}

pub(super) const fn turn_to_wire(turn: StopTurn) -> generated::StopTurn {
    match turn {
        StopTurn::Granted => generated::StopTurn::Granted,
        StopTurn::NotYet => generated::StopTurn::NotYet,
        StopTurn::Refused => generated::StopTurn::Refused,
    }
}

pub(super) const fn turn_from_wire(turn: generated::StopTurn) -> StopTurn {
    match turn {
        generated::StopTurn::Granted => StopTurn::Granted,
        generated::StopTurn::NotYet | generated::StopTurn::Unspecified => StopTurn::NotYet,
        generated::StopTurn::Refused => StopTurn::Refused,
    }
}

pub(super) const fn question_to_wire(question: StopQuestion) -> generated::StopQuestion {
    match question {
        StopQuestion::Wait => generated::StopQuestion::Wait,
        StopQuestion::Claim => generated::StopQuestion::Claim,
        StopQuestion::MaySenderStop => generated::StopQuestion::MaySenderStop,
    }
}

pub(super) const fn question_from_wire(question: generated::StopQuestion) -> StopQuestion {
    match question {
        generated::StopQuestion::Wait | generated::StopQuestion::Unspecified => StopQuestion::Wait,
        generated::StopQuestion::Claim => StopQuestion::Claim,
        generated::StopQuestion::MaySenderStop => StopQuestion::MaySenderStop,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_known_report_is_relayed_unchanged_and_others_are_ignored() {
        for verdict in 0..=11 {
            for disk in 0..=5 {
                let wire = generated::HealthReport {
                    node: 1,
                    incarnation: 2,
                    made: 3,
                    age: 4,
                    verdict,
                    reaches_majority: true,
                    disk,
                    doubtful_links: vec![5, 6],
                    stuck_links: vec![6],
                    link_delays: vec![generated::LinkDelay { node: 7, millis: 8 }],
                };
                let relayed = report_from_wire(wire.clone()).as_ref().map(report_to_wire);
                let is_known = (1..=10).contains(&verdict) && (1..=4).contains(&disk);
                assert_eq!(relayed, is_known.then_some(wire));
            }
        }
    }
}
