//! Random uses and retries of one key through three hosts, a restore to any moment, and resends in any order.

use std::collections::VecDeque;

use super::forwarded::start_forward;
use super::rig::{DEDUP, Rig, body};
use crate::dice::Dice;
use crate::publish::Receipt;

const WINDOW_S: u64 = 10;
const HOSTS: usize = 3;
const WORDS: [&str; 2] = ["a", "a//2"];

#[derive(Clone, Copy, Debug)]
struct Publish {
    host: usize,
    word: &'static str,
    /// In seconds, at the host.
    published_at: u64,
    /// At the cluster.
    arrives_at: u64,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Verdict {
    Stored,
    Duplicate,
    Refused,
}

fn random_publishes(dice: &mut Dice) -> Vec<Publish> {
    let mut publishes = Vec::new();
    let mut arrives_at = 1_000;
    let mut last_of_host = [0; HOSTS];
    for _ in 0..2 + dice.below(6) {
        arrives_at += 1 + dice.below(7);
        let host = dice.below(HOSTS as u64) as usize;
        let published_at = (arrives_at - dice.below(5)).max(last_of_host[host]);
        last_of_host[host] = published_at;
        publishes.push(Publish {
            host,
            word: WORDS[usize::from(dice.below(4) == 0)],
            published_at,
            arrives_at,
        });
    }
    publishes
}

struct Cluster {
    rig: Rig,
    requests: u64,
}

impl Cluster {
    fn new(conflict: &str) -> Self {
        let mut rig = Rig::new(&format!("{DEDUP}&dedup_window={WINDOW_S}s&dedup_conflict={conflict}"));
        rig.timestamp = 1_000;
        Self { rig, requests: 0 }
    }

    fn send(&mut self, word: &str) -> Verdict {
        self.rig.group.bodies.clear();
        self.rig.promises.forget_keys();
        self.requests += 1;
        let mut answer = start_forward(&mut self.rig, self.requests, 1, word);
        self.rig.settle();
        let Ok(Ok(Receipt::Forwarded { refused, skipped, .. })) = answer.try_recv() else {
            panic!("no verdict");
        };
        if !refused.is_empty() {
            Verdict::Refused
        } else if skipped.is_empty() {
            Verdict::Stored
        } else {
            Verdict::Duplicate
        }
    }

    fn forward(&mut self, publish: &Publish) -> Verdict {
        self.rig.pass_ms(1_000 * (publish.arrives_at - self.rig.timestamp));
        self.rig.timestamp = publish.arrives_at;
        self.send(publish.word)
    }

    fn resend(&mut self, publish: &Publish, first_verdict: Verdict) -> Verdict {
        self.rig.promises.are_resent = true;
        self.rig.promises.is_original = first_verdict == Verdict::Stored;
        self.rig.timestamp = publish.published_at;
        self.send(publish.word)
    }

    fn count(&self, word: &str) -> usize {
        let stored = self.rig.group.stored.values();
        stored.filter(|message| message.body == body(word)).count()
    }
}

fn check(seed: u64) {
    let mut dice = Dice::new(seed);
    let conflict = ["refuse", "store", "ignore"][dice.below(3) as usize];
    let publishes = random_publishes(&mut dice);
    let mut lost = Cluster::new(conflict);
    let verdicts: Vec<Verdict> = publishes.iter().map(|publish| lost.forward(publish)).collect();

    let in_backup = dice.below(publishes.len() as u64) as usize;
    let mut restored = Cluster::new(conflict);
    for publish in &publishes[..in_backup] {
        restored.forward(publish);
    }
    let mut copies: [VecDeque<usize>; HOSTS] = Default::default();
    for place in (in_backup..publishes.len()).filter(|place| verdicts[*place] != Verdict::Refused) {
        copies[publishes[place].host].push_back(place);
    }
    let mut dead_letters = Vec::new();
    while copies.iter().any(|waiting| !waiting.is_empty()) {
        let Some(place) = copies[dice.below(HOSTS as u64) as usize].pop_front() else {
            continue;
        };
        let verdict = restored.resend(&publishes[place], verdicts[place]);
        if verdict == Verdict::Refused && verdicts[place] == Verdict::Stored {
            dead_letters.push(publishes[place].word);
        }
    }

    let story = format!("seed {seed}, {conflict}, {in_backup} in the backup: {publishes:?} {verdicts:?}");
    let stored_before = lost.rig.group.stored.len();
    let stored_now = restored.rig.group.stored.len();
    assert!(stored_now + dead_letters.len() >= stored_before, "lost: {story}");
    if conflict != "ignore" {
        for word in WORDS {
            let dead = dead_letters.iter().filter(|dead| **dead == word).count();
            assert!(restored.count(word) + dead >= lost.count(word), "lost {word}: {story}");
        }
    }
    let first = publishes.iter().map(|publish| publish.published_at).min().unwrap();
    if publishes.iter().all(|publish| publish.arrives_at - first < WINDOW_S) {
        assert_eq!(stored_now, stored_before, "doubled: {story}");
    }
}

#[test]
fn a_resend_loses_no_original_and_doubles_nothing_within_one_window() {
    (0..1_000).for_each(check);
}
