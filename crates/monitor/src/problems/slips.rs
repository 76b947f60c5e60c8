//! Advice on slips that can cost messages, and that no other problem shows.

use std::collections::BTreeMap;

use nsquorum_api::Severity::Warning;
use nsquorum_api::{Problem, ProblemCode, Subject};
use nsquorum_display::{duration, visible};

use super::cluster::{Naming, about};
use super::problem;
use crate::rows::Known;
use crate::table::{Now, Table};

fn about_topic(topic: &str, problem: Problem) -> Problem {
    let subject = Subject {
        topic: Some(topic.to_owned()),
        ..Subject::default()
    };
    Problem { subject, ..problem }
}

/// One for each account, whichever nodes have refused it.
pub(crate) fn refused_accounts(table: &Table, now: Now) -> Vec<Problem> {
    let topics_by_account: BTreeMap<&str, &str> = table
        .current_vitals(now)
        .flat_map(|(_, vitals)| &vitals.refused_accounts)
        .map(|refused| (refused.account.as_str(), refused.topic.as_str()))
        .collect();
    let advise = |(account, topic): (&str, &str)| {
        let text = format!(
            "publishes of the account {} to {} are refused",
            visible(account),
            visible(topic)
        );
        let advice = "They are not stored. Give the account the right `publish`, or correct its producer.";
        problem(ProblemCode::AccountRefused, Warning, text, advice)
    };
    topics_by_account.into_iter().map(advise).collect()
}

/// One for each node. It is no problem, because a stranger must not change an exit code or raise an alert.
pub(crate) fn refused_clients(table: &Table, now: Now, name: Naming<'_>) -> Vec<Problem> {
    let mut all = Vec::new();
    for (node, vitals) in table.current_vitals(now) {
        if let Some(address) = &vitals.refused_client {
            let text = format!("{} has refused a client at {}", name(node), visible(address));
            let advice = "If it is yours, give it an account, or name its network in --client-networks.";
            all.push(about(node, problem(ProblemCode::ClientRefused, Warning, text, advice)));
        }
    }
    all
}

pub(crate) fn joined_key_rule(known: &Known<'_>) -> Option<Problem> {
    let rule = known.entry?.row.figures.joined_key_rule.as_ref()?;
    let text = format!("the key rule {} of {} looks like two rules", visible(rule), known.name);
    let advice = "It is read as one path, so it may find no key. Put a comma between the parts.";
    let found = problem(ProblemCode::JoinedKeyRules, Warning, text, advice);
    Some(about_topic(known.name, found))
}

/// One for the topic, because a tenant's channels may be hundreds.
pub(crate) fn short_retries(known: &Known<'_>) -> Option<Problem> {
    const OUTAGE_SECONDS: u64 = 3600;
    let channels = known.entry?.row.figures.channels.iter();
    let (seconds, channel) = channels
        .filter_map(|channel| Some((channel.attempts_seconds?, &channel.name)))
        .min()
        .filter(|(seconds, _)| *seconds < OUTAGE_SECONDS)?;
    let text = format!(
        "a worker's outage of {} makes dead letters in {}/{channel}",
        duration(seconds as f64),
        known.name
    );
    let advice = "Give it max_attempts=30 without retry, or let its handlers put messages back with `Later`.";
    Some(about_topic(
        known.name,
        problem(ProblemCode::ShortRetries, Warning, text, advice),
    ))
}

pub(crate) fn deleted_files(table: &Table, now: Now, name: Naming<'_>) -> Vec<Problem> {
    let mut all = Vec::new();
    for (node, vitals) in table.current_vitals(now) {
        if let Some(file) = &vitals.saved_file {
            let text = format!("another program has deleted or changed db/{file} at {}", name(node));
            let advice =
                "The node has saved its content. Keep clean-up jobs and log rotation out of the data directory.";
            all.push(about(node, problem(ProblemCode::FilesDeleted, Warning, text, advice)));
        }
    }
    all
}

pub(crate) fn second_cluster() -> Problem {
    let text = "the cluster that this node was restored or recovered from still runs, and expects a member here";
    let advice =
        "Clients may reach both. Stop the old nodes, or save this node's messages and give it an empty directory.";
    problem(ProblemCode::SecondCluster, Warning, text.to_owned(), advice)
}
