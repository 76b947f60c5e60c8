//! Advice about forwarding nodes: at their cluster, and at such a node itself.

use std::collections::BTreeSet;

use nsquorum_api::Severity::Warning;
use nsquorum_api::host_report::ChannelOfTopic;
use nsquorum_api::v1::HostState;
use nsquorum_api::{Problem, ProblemCode as Code};
use nsquorum_broker::HostWarnings;
use nsquorum_display::{counted, visible};
use nsquorum_ids::ClusterId;

use super::{listed, problem};
use crate::hosts::KnownHost;
use crate::rows::Known;
use crate::wire::Rival;

const INCOMPLETE_ADVICE: &str = "Their producers must send again what they published after the backup. Raise --forward-keep or --forward-keep-bytes.";

const RIVAL_ADVICE: &str = "Stop the one that should not run. Hosts move to a restored cluster when their own is \
                            silent for a minute, unless `restore --drill` has made it.";

fn stranded_advice(cluster: ClusterId) -> String {
    if cluster.is_drill() {
        return format!(
            "That was a drill ({cluster}). If they were tests, delete the topics on the host while no message waits \
             there. Otherwise see `nsquorum hosts adopt --help`."
        );
    }
    format!(
        "To have their copies resent, run `nsquorum hosts adopt {cluster} --resend` at the cluster that is in use. If \
         nobody needs them, delete the topics on the host while no message waits there."
    )
}

/// At both clusters.
pub(crate) fn of_rival(rival: &Rival) -> Problem {
    let host = visible(&rival.host);
    let text = format!(
        "the host {host} also reaches a second cluster of this one's origin ({})",
        rival.cluster
    );
    problem(Code::SecondCluster, Warning, text, RIVAL_ADVICE)
}

/// Such as `2 hosts (web1, web2)`; `None` for none.
pub(super) fn hosts_where(hosts: &[KnownHost], is_meant: impl Fn(&KnownHost) -> bool) -> Option<String> {
    let names = Vec::from_iter(
        hosts
            .iter()
            .filter(|host| is_meant(host))
            .map(|host| visible(&host.row.name)),
    );
    (!names.is_empty()).then(|| format!("{} ({})", counted(names.len() as u64, "host"), listed(&names)))
}

fn refused_channels<'a>(by: &str, channels: impl Iterator<Item = &'a ChannelOfTopic>) -> Option<Problem> {
    let names: BTreeSet<String> = channels
        .map(|name| format!("{}/{}", name.topic, name.channel))
        .collect();
    if names.is_empty() {
        return None;
    }
    let text = format!(
        "clients have asked {by} for the channels {}",
        listed(&Vec::from_iter(names))
    );
    let advice =
        "A channel misses messages until the cluster has it. Create it there, and connect its consumers there.";
    Some(problem(Code::ChannelRefused, Warning, text, advice))
}

/// At a cluster.
pub(crate) fn of_hosts(hosts: &[KnownHost]) -> Vec<Problem> {
    let mut all = Vec::new();
    if let Some(named) = hosts_where(hosts, |host| host.row.state == HostState::Silent) {
        let text = format!("{named} reported a backlog, and then went silent");
        let advice =
            "Only the host's disk has those messages. Bring it back, or give it up with `nsquorum hosts forget`.";
        all.push(problem(Code::HostSilent, Warning, text, advice));
    }
    if let Some(named) = hosts_where(hosts, |host| host.is_silent && host.row.state == HostState::Unknown) {
        let text = format!("{named} went silent, backlog unknown");
        let advice = "Check each host that should run, and its token. See `nsquorum hosts list`.";
        all.push(problem(Code::BacklogUnknown, Warning, text, advice));
    }
    let contacts = hosts.iter().filter_map(|host| host.contact.as_deref());
    if let Some(named) = hosts_where(hosts, |host| host.is_incomplete) {
        let topics: BTreeSet<&String> = contacts
            .clone()
            .flat_map(|contact| &contact.holdings.incomplete_topics)
            .collect();
        let mut text = format!("this cluster may lack messages that {named} forwarded");
        if !topics.is_empty() {
            text += &format!(" to {}", listed(&Vec::from_iter(topics)));
        }
        let advice = match contacts
            .clone()
            .find_map(|contact| contact.holdings.stranded_at.first())
        {
            Some(cluster) => format!("Another cluster has taken some. {}", stranded_advice(*cluster)),
            None => INCOMPLETE_ADVICE.to_owned(),
        };
        all.push(problem(Code::ResendIncomplete, Warning, text, advice));
    }
    all.extend(refused_channels(
        "forwarding nodes",
        contacts.flat_map(|contact| &contact.missing_channels),
    ));
    all
}

/// At a forwarding node.
pub(crate) fn of_this_host(warnings: &HostWarnings) -> Vec<Problem> {
    let mut all = Vec::new();
    if !warnings.incomplete_topics.is_empty() {
        let topics = listed(&Vec::from_iter(&warnings.incomplete_topics));
        let text = format!("the cluster may lack messages of {topics} whose copies were already released");
        all.push(problem(Code::ResendIncomplete, Warning, text, INCOMPLETE_ADVICE));
    }
    if let Some(cluster) = warnings.stranded_at.first() {
        let topics = listed(&Vec::from_iter(&warnings.stranded_topics));
        let text = format!("the cluster may lack messages of {topics} that another cluster has taken");
        all.push(problem(
            Code::ResendIncomplete,
            Warning,
            text,
            stranded_advice(*cluster),
        ));
    }
    if let Some(cluster) = warnings.rival {
        let text = format!("a second cluster of this node's cluster's origin ({cluster}) answers at --forward-to");
        all.push(problem(Code::SecondCluster, Warning, text, RIVAL_ADVICE));
    }
    if !warnings.forbidden_topics.is_empty() {
        let topics = listed(&warnings.forbidden_topics);
        let text = format!("this node may not publish to {topics}, so the cluster cannot confirm the copies");
        let advice = "Give its account the right again, or delete each retired topic on this node.";
        all.push(problem(Code::NotReporting, Warning, text, advice));
    }
    if let Some(cause) = &warnings.report_failure {
        let text = format!("this node's reports do not reach its cluster: {}", visible(cause));
        let advice = "So the cluster does not know this node's backlog.";
        all.push(problem(Code::NotReporting, Warning, text, advice));
    }
    if warnings.lacks_room {
        let text = "copies were released before the end of --forward-keep".to_owned();
        let advice = "They may not reach back to the last backup. Raise --forward-keep-bytes, free disk space, or \
                      for deferred messages raise --memory-budget.";
        all.push(problem(Code::CopiesReleased, Warning, text, advice));
    }
    all.extend(refused_channels("this node", warnings.refused_channels.iter()));
    all
}

pub(crate) fn was_forwarding(known: &Known<'_>) -> Option<Problem> {
    if known.settings.forwards() || !known.entry?.row.figures.has_outbox {
        return None;
    }
    let text = format!(
        "{} was forwarded, and this node now runs without --forward-to",
        known.name
    );
    let advice = "No message reaches the cluster. Put the flag back, or consume and delete the channel `forward`.";
    Some(problem(Code::WasForwarding, Warning, text, advice))
}
