//! When one replica campaigns: a step machine without a clock.

use std::time::Duration;

use nsquorum_environment::Monotonic;
use nsquorum_ids::Term;

use crate::liveness::LEADER_LEASE;

/// Between a campaign without success and the next one, at first; it doubles up to [`RETRY_MAX`].
const RETRY_MIN: Duration = Duration::from_millis(15);
const RETRY_MAX: Duration = Duration::from_millis(300);
/// How long a campaign may wait for real votes, which are on disks before they count. Another campaign makes them void,
/// so this doubles with each that got as far, up to [`VOTES_DOUBLED_MAX`] times: some disks need seconds.
const VOTES_MAX: Duration = Duration::from_millis(300);
const VOTES_DOUBLED_MAX: u32 = 5;
/// How much longer a replica waits for votes than one of the next better rank. Two that campaign at the same moment
/// void each other's votes, and would do so for ever if both waited equally long.
const VOTES_STAGGER: Duration = Duration::from_millis(150);
/// Ranks from here on wait as long as this one; chance decides between them.
const VOTES_RANK_MAX: u32 = 2;

/// What a replica sees when it looks.
#[derive(Clone, Copy, Debug)]
pub(super) struct CandidateView {
    pub(super) now: Monotonic,
    /// When the leader was last heard; `None`: never, or it is gone.
    pub(super) heard: Option<Monotonic>,
    /// The term of the leader that this replica follows, if that leader's process is known to be gone.
    pub(super) leader_gone: Option<Term>,
    /// This replica's place among those that may campaign, from 0.
    pub(super) rank: u32,
    /// How much longer each rank waits than the one before it: as long as an election takes.
    pub(super) stagger: Duration,
    /// How long other elections can keep an answer waiting. A campaign is not repeated sooner.
    pub(super) answer_delay: Duration,
    /// Whether this replica's last campaign has got as far as real votes, which wait for disks.
    pub(super) campaigning: bool,
    /// When this replica last voted for another one that may still win.
    pub(super) voted: Option<Monotonic>,
}

/// What to do now.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CandidacyStep {
    /// Nothing before this time, unless something is heard.
    Wait(Monotonic),
    /// The leader is gone: its lease ends here. Look again at once.
    Release,
    /// Ask for votes, and say so with [`Candidacy::campaigned`].
    Campaign,
}

/// When one replica may campaign.
#[derive(Clone, Copy, Debug)]
pub(super) struct Candidacy {
    /// When the best-ranked replica may campaign, unless a leader is heard before.
    due: Monotonic,
    /// The leader of this term is gone, and its lease has been released.
    released: Option<Term>,
    /// Campaigns since the last word of a leader, and when the next one may be.
    attempts: u32,
    next: Monotonic,
    /// How many of the last campaigns got as far as real votes, in a row, and until when the last one waits for them.
    votes: u32,
    votes_due: Monotonic,
    /// The group is new, and this replica is to lead it first.
    is_first: bool,
}

impl Candidacy {
    /// A replica that starts now: it waits for a lease, because a leader may exist.
    pub(super) fn waiting(now: Monotonic) -> Self {
        Self {
            due: now + LEADER_LEASE,
            released: None,
            attempts: 0,
            next: now,
            votes: 0,
            votes_due: Monotonic::START,
            is_first: false,
        }
    }

    /// A replica that is to lead first. Nobody can have led before, and the other replicas wait for a lease before they
    /// campaign.
    pub(super) fn first(now: Monotonic) -> Self {
        Self {
            due: now,
            is_first: true,
            ..Self::waiting(now)
        }
    }

    /// This replica's place among those that may campaign, from 0, if it is `rank` once the group has had a leader.
    pub(super) const fn rank(&self, rank: u32) -> u32 {
        if self.is_first { 0 } else { rank }
    }

    /// This replica leads.
    pub(super) fn lead(&mut self, now: Monotonic) {
        *self = Self::waiting(now);
    }

    pub(super) fn look(&mut self, view: CandidateView) -> CandidacyStep {
        let now = view.now;
        if let Some(term) = view.leader_gone
            && self.released != Some(term)
        {
            self.released = Some(term);
            // However long the leader has been silent, the ranks count from this moment.
            self.due = now;
            self.attempts = 0;
            self.next = now;
            self.is_first = false;
            return CandidacyStep::Release;
        }
        if let Some(heard) = view.heard
            && heard + LEADER_LEASE > self.due
        {
            self.due = heard + LEADER_LEASE;
            self.attempts = 0;
            self.next = heard;
            self.is_first = false;
        }
        let patience = if view.campaigning { self.votes_due } else { now };
        let patience = patience.max(view.voted.map_or(now, |voted| voted + LEADER_LEASE));
        let due = (self.due + view.stagger * self.rank(view.rank))
            .max(self.next)
            .max(patience);
        if now < due {
            // Looks again soon, because a vote may end without an answer.
            let soon = if view.campaigning { now + RETRY_MIN } else { due };
            return CandidacyStep::Wait(due.min(soon));
        }
        CandidacyStep::Campaign
    }

    /// This replica has asked for votes, after this look. Returns when it may do so again. `jitter` is random, and
    /// counts more the longer there is no leader.
    pub(super) fn campaigned(&mut self, view: &CandidateView, jitter: Duration) -> Monotonic {
        let now = view.now;
        let backoff = RETRY_MIN * (1 << self.attempts.min(10));
        let pause = backoff.max(view.answer_delay).min(RETRY_MAX);
        self.attempts += 1;
        self.votes = if view.campaigning { self.votes + 1 } else { 0 };
        let votes_max = VOTES_MAX + VOTES_STAGGER * self.rank(view.rank).min(VOTES_RANK_MAX) + jitter;
        self.votes_due = now + votes_max * (1 << self.votes.min(VOTES_DOUBLED_MAX));
        self.next = now + pause + jitter.mul_f64(f64::from(self.attempts.min(8)) / 8.0);
        self.next
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> Monotonic {
        Monotonic::from_nanos(ms * 1_000_000)
    }

    fn view(now: u64, heard: Option<u64>, rank: u32) -> CandidateView {
        CandidateView {
            now: at(now),
            heard: heard.map(at),
            leader_gone: None,
            rank,
            stagger: Duration::from_millis(150),
            answer_delay: Duration::ZERO,
            campaigning: false,
            voted: None,
        }
    }

    #[test]
    fn a_leader_that_is_heard_is_left_alone() {
        let mut candidacy = Candidacy::waiting(at(0));
        for now in (0..100_000).step_by(100) {
            let heard = Some(now - now % 150);
            assert!(
                matches!(candidacy.look(view(now, heard, 0)), CandidacyStep::Wait(_)),
                "at {now} ms"
            );
        }
    }

    #[test]
    fn the_first_leader_of_a_new_group_waits_for_nobody() {
        let mut first = Candidacy::first(at(5_000));
        assert_eq!(first.look(view(5_000, None, 2)), CandidacyStep::Campaign);
        // Another one has led since.
        assert_eq!(first.look(view(5_100, Some(5_050), 2)), CandidacyStep::Wait(at(6_250)));
    }

    #[test]
    fn a_campaign_is_repeated_later_while_many_elections_are_under_way() {
        let repeated_at = |delay_ms| {
            let busy = CandidateView {
                answer_delay: Duration::from_millis(delay_ms),
                ..view(0, None, 0)
            };
            Candidacy::first(at(0)).campaigned(&busy, Duration::ZERO)
        };
        assert_eq!([1, 200, 500].map(repeated_at), [at(15), at(200), at(300)]);
    }

    #[test]
    fn a_silent_leader_is_replaced_by_rank() {
        let (mut best, mut second) = (Candidacy::waiting(at(0)), Candidacy::waiting(at(0)));
        let heard = Some(5_000);
        assert_eq!(best.look(view(5_899, heard, 0)), CandidacyStep::Wait(at(5_900)));
        assert_eq!(best.look(view(5_900, heard, 0)), CandidacyStep::Campaign);
        assert_eq!(second.look(view(5_900, heard, 1)), CandidacyStep::Wait(at(6_050)));
        assert_eq!(second.look(view(6_050, heard, 1)), CandidacyStep::Campaign);
    }

    #[test]
    fn a_leader_that_is_gone_is_replaced_at_once_and_by_rank() {
        let (mut best, mut second) = (Candidacy::waiting(at(0)), Candidacy::waiting(at(0)));
        let gone = |now, rank| CandidateView {
            leader_gone: Some(Term::new(3)),
            ..view(now, Some(4_990), rank)
        };
        assert_eq!(best.look(gone(5_000, 0)), CandidacyStep::Release);
        assert_eq!(second.look(gone(5_000, 1)), CandidacyStep::Release);
        // The word that it gave before it died is forgotten by then.
        let forgotten = |now, rank| CandidateView {
            heard: None,
            ..gone(now, rank)
        };
        assert_eq!(best.look(forgotten(5_000, 0)), CandidacyStep::Campaign);
        // The others may come to the same evidence a little later, and refuse until then: soon again.
        best.campaigned(&forgotten(5_000, 0), Duration::ZERO);
        assert_eq!(best.look(forgotten(5_000, 0)), CandidacyStep::Wait(at(5_015)));
        assert_eq!(
            best.look(forgotten(5_015, 0)),
            CandidacyStep::Campaign,
            "nobody leads yet"
        );
        assert_eq!(second.look(forgotten(5_000, 1)), CandidacyStep::Wait(at(5_150)));
        assert_eq!(second.look(forgotten(5_150, 1)), CandidacyStep::Campaign);
    }

    #[test]
    fn an_election_of_another_replica_is_left_alone_for_a_while() {
        let mut candidacy = Candidacy::waiting(at(0));
        let voted = |now| CandidateView {
            voted: Some(at(850)),
            ..view(now, None, 0)
        };
        assert_eq!(candidacy.look(voted(900)), CandidacyStep::Wait(at(1_750)));
        assert_eq!(candidacy.look(voted(1_750)), CandidacyStep::Campaign);
    }

    #[test]
    fn real_votes_get_time() {
        let mut candidacy = Candidacy::first(at(10_000));
        assert_eq!(candidacy.look(view(10_000, None, 0)), CandidacyStep::Campaign);
        candidacy.campaigned(&view(10_000, None, 0), Duration::ZERO);
        let voting = |now| CandidateView {
            campaigning: true,
            ..view(now, None, 0)
        };
        assert!(matches!(candidacy.look(voting(10_200)), CandidacyStep::Wait(_)));
        assert_eq!(candidacy.look(voting(10_300)), CandidacyStep::Campaign);
        // The disks need longer than that.
        candidacy.campaigned(&voting(10_300), Duration::ZERO);
        assert!(matches!(candidacy.look(voting(10_800)), CandidacyStep::Wait(_)));
        assert_eq!(candidacy.look(voting(10_900)), CandidacyStep::Campaign);
    }

    /// Found by simulation: with one of three replicas missing, the others did so for ever.
    #[test]
    fn two_that_void_each_others_votes_draw_apart() {
        let campaigns = |rank| {
            let mut candidacy = Candidacy::waiting(at(0));
            let mut campaigns: Vec<u64> = Vec::new();
            for now in 10_000..30_000 {
                let view = CandidateView {
                    campaigning: !campaigns.is_empty(),
                    ..view(now, None, rank)
                };
                if candidacy.look(view) == CandidacyStep::Campaign {
                    campaigns.push(now);
                    candidacy.campaigned(&view, Duration::ZERO);
                }
            }
            campaigns
        };
        let (best, second) = (campaigns(0), campaigns(1));
        assert_eq!(best[0], second[0]);
        let disk = 400;
        let is_alone = |now: &&u64| second.iter().all(|other| other.abs_diff(**now) > disk);
        let first_alone = best.iter().find(is_alone);
        assert!(first_alone.is_some_and(|now| *now < 13_000), "{best:?} {second:?}");
    }

    #[test]
    fn campaigns_without_success_go_on_but_ever_more_slowly() {
        let mut candidacy = Candidacy::first(at(10_000));
        let mut campaigns = Vec::new();
        for now in 10_000..14_000 {
            if candidacy.look(view(now, None, 0)) == CandidacyStep::Campaign {
                campaigns.push(now);
                candidacy.campaigned(&view(now, None, 0), Duration::ZERO);
            }
        }
        assert_eq!(campaigns[0], 10_000);
        assert!(campaigns[1] - campaigns[0] <= 15);
        let pauses: Vec<u64> = campaigns.windows(2).map(|pair| pair[1] - pair[0]).collect();
        assert!(pauses.is_sorted(), "{pauses:?}");
        assert_eq!(pauses.last(), Some(&300));
    }
}
