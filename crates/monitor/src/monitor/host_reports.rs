//! Takes the reports of forwarding nodes. Only a change of a host's state goes into the metadata.

use std::time::Duration;

use nsquorum_access::{Account, Need};
use nsquorum_api::Error;
use nsquorum_api::host_report::{ChannelOfTopic, HostReport, ReportAnswer};
use nsquorum_broker::{HostRecord, HostsChange};
use nsquorum_ids::ClusterId;

use super::Monitor;
use crate::hosts::KnownHost;
use crate::table::Now;
use crate::wire::{Contact, Rival};

/// A change that takes longer is repeated with the host's next report.
const CHANGE_TIME_MAX: Duration = Duration::from_secs(1);

/// The other of the two clusters that a host reaches, if `cluster` is one of them.
fn rival_in(report: &HostReport, cluster: ClusterId) -> Option<Rival> {
    let both = [report.cluster?.id, report.rival?];
    let other = both.into_iter().find(|id| *id != cluster)?;
    both.contains(&cluster).then(|| Rival {
        cluster: other,
        host: report.name.clone(),
    })
}

impl Monitor {
    /// `cluster` is the id of this node's directory. With an `account`, only the topics count to which it may publish.
    pub async fn take_host_report(
        &self,
        cluster: ClusterId,
        account: Option<&Account>,
        report: HostReport,
    ) -> Result<ReportAnswer, Error> {
        let broker = &self.0.broker;
        let mut answer = broker.answer_report(cluster, &report)?;
        if let Some(rival) = rival_in(&report, cluster) {
            self.0.contacts.lock().hear_of_rival(rival, self.now());
        }
        let Some(mut holdings) = report.holdings else {
            return Ok(answer);
        };
        if report.cluster.is_some_and(|own| own.id != cluster) {
            return Ok(answer);
        }
        let may_publish = |topic: &String| account.is_none_or(|account| account.allows(Need::Publish(Some(topic))));
        holdings.incomplete_topics.retain(may_publish);
        let refused = report
            .refused_channels
            .into_iter()
            .filter(|name| may_publish(&name.topic));
        let (existing_channels, missing_channels) = refused.partition(|name| self.has_channel(name));
        answer.existing_channels = existing_channels;
        let process = report.processes.last().copied();
        let must_erase = holdings.has_copies && (holdings.erase_within_seconds.is_some() || broker.erasure().is_some());
        let record = HostRecord {
            account: account.map(|account| account.name.to_string()).unwrap_or_default(),
            directory: report.directory,
            name: report.name,
            has_backlog: holdings.is_backlog(),
            is_incomplete: !holdings.incomplete_topics.is_empty(),
            process,
            must_erase,
        };
        let known = report.cluster_processes;
        let has_checked_here = known.is_empty() || answer.process.is_none_or(|own| known.contains(&own));
        let resent_for = report
            .resent_for
            .filter(|restores| restores.cluster == cluster && has_checked_here);
        let contact = Contact {
            key: record.key(),
            holdings,
            keeps: report.keeps,
            resent_for: resent_for.map(|restores| restores.of_topics),
            missing_channels,
            rival: None,
        };
        let may_have_to_resend = report.keeps && report.resent_for != answer.restores;
        let signs_off = report.stops && !record.needs_attention() && !may_have_to_resend && !must_erase;
        let stored = broker
            .cluster()
            .metadata()
            .and_then(|metadata| metadata.hosts().records().get(&contact.key).cloned());
        self.0.contacts.lock().hear_directly(contact, self.now());
        let earlier_names = self.earlier_names_of(&record, &report.processes);
        if signs_off {
            self.change_hosts(HostsChange::Forget(vec![record.key()])).await;
        } else if stored.as_ref() != Some(&record) {
            self.change_hosts(HostsChange::Note(record)).await;
        }
        if !earlier_names.is_empty() {
            self.change_hosts(HostsChange::Forget(earlier_names)).await;
        }
        Ok(answer)
    }

    /// The keys under which a host's earlier processes have reported, as those of a container that was made anew.
    fn earlier_names_of(&self, host: &HostRecord, processes: &[u64]) -> Vec<String> {
        if processes.len() < 2 {
            return Vec::new();
        }
        let Some(metadata) = self.0.broker.cluster().metadata() else {
            return Vec::new();
        };
        let is_earlier = |record: &&HostRecord| {
            record.account == host.account
                && record.directory == host.directory
                && record.name != host.name
                && record.process.is_some_and(|process| processes.contains(&process))
        };
        metadata
            .hosts()
            .records()
            .values()
            .filter(is_earlier)
            .map(HostRecord::key)
            .collect()
    }

    fn has_channel(&self, name: &ChannelOfTopic) -> bool {
        let table = self.0.table.lock();
        let entry = table.topics.get(name.topic.as_str());
        entry.is_some_and(|entry| {
            entry
                .row
                .figures
                .channels
                .iter()
                .any(|channel| channel.name == name.channel)
        })
    }

    async fn change_hosts(&self, change: HostsChange) {
        drop(tokio::time::timeout(CHANGE_TIME_MAX, self.0.broker.cluster().change_hosts(change)).await);
    }

    pub(crate) async fn forget_expired_hosts(&self, now: Now) {
        let Some(metadata) = self.0.broker.cluster().metadata() else {
            return;
        };
        let expired = self.0.contacts.lock().follow(metadata.hosts().records(), now);
        if !expired.is_empty() {
            self.change_hosts(HostsChange::Forget(expired)).await;
        }
    }

    pub(crate) fn known_hosts(&self) -> Vec<KnownHost> {
        let Some(metadata) = self.0.broker.cluster().metadata() else {
            return Vec::new();
        };
        let now = self.now().at;
        self.0
            .contacts
            .lock()
            .hosts(metadata.hosts().records(), metadata.ids.topic_restores(), now)
    }

    /// The forwarding nodes as they are now. A snapshot may be from before a restore.
    pub fn hosts(&self) -> Vec<nsquorum_api::v1::Host> {
        self.known_hosts().into_iter().map(|host| host.row).collect()
    }
}
