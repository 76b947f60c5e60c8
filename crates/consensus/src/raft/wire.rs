//! What the replicas of a group say to each other, as bytes: `proto/raft.proto`.
//!
//! The encoding is ours, like the one on disk: openraft's types may change with any release. Entries travel as the very
//! bytes that are stored, each with its own checksums, which are checked when a frame is read: a follower never stores
//! what its leader did not.

use bytes::Bytes;
use nsquorum_ids::{FeatureLevel, GroupId, LogIndex, NodeId, Term};
use nsquorum_links::Frame;
use nsquorum_storage::Entry;
use nsquorum_topic::{Digest, TermStart, TermStarts};
use openraft::entry::RaftEntry as _;
use openraft::raft::{AppendEntriesRequest, TransferLeaderRequest, VoteRequest, VoteResponse};
use openraft::vote::RaftVote;
use openraft::vote::leader_id_std::{CommittedLeaderId, LeaderId};
use prost::Message as _;

use self::generated::head::Content;
use super::digests::{DigestAnswer, DigestRequest};
use super::log_entry::LogEntry;
use super::membership::{decode_stored, encode_stored};
use super::types::RaftTypes;
use crate::replicas::replica_id::ReplicaId;

#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::unwrap_used,
    reason = "generated"
)]
mod generated {
    include!(concat!(env!("OUT_DIR"), "/nsquorum.raft.v1.rs"));
}

pub(crate) type VoteOf = openraft::impls::Vote<LeaderId<u64, u64>>;
pub(crate) type RaftLogId = openraft::LogId<CommittedLeaderId<u64>>;
pub(crate) type SnapshotMeta = openraft::alias::SnapshotMetaOf<RaftTypes>;

/// Names a request until its answer arrives. Unique over all starts of a node: an answer to an earlier incarnation must
/// not be taken for one to this one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct CallId(pub(crate) u64);

/// How far a term may be ahead of the one that a replica knows. An election a second would take 136 years for that.
/// A replica that believed in the highest term of all could never be elected again, nor elect.
const TERMS_AHEAD_MAX: u64 = 1 << 32;

/// Bytes that no correct node sends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("malformed peer frame: {0}")]
pub(crate) struct Malformed(pub(crate) &'static str);

/// What a node asks of another node's replica of a group.
#[derive(Debug)]
pub(crate) enum RaftRequest {
    Append {
        request: AppendEntriesRequest<RaftTypes>,
        /// Where the sender's latest terms begin. Empty once the replica has accepted an append of this stream.
        term_starts: TermStarts,
    },
    Vote(VoteRequest<RaftTypes>),
    PreVote(VoteRequest<RaftTypes>),
    Transfer(TransferLeaderRequest<RaftTypes>),
    Snapshot(SnapshotPart),
    Digest(DigestRequest),
}

/// A piece of a snapshot's state. Pieces come in order; the one that reaches `total` is answered when the snapshot is
/// installed.
#[derive(Clone, Debug)]
pub(crate) struct SnapshotPart {
    pub(crate) vote: VoteOf,
    pub(crate) meta: SnapshotMeta,
    pub(crate) total: u64,
    pub(crate) offset: u64,
    pub(crate) bytes: Bytes,
    /// Where the sender's latest terms begin.
    pub(crate) term_starts: TermStarts,
}

/// What the replica answers.
#[derive(Debug)]
pub(crate) enum RaftAnswer {
    Append(AppendOutcome),
    Vote(VoteResponse<RaftTypes>),
    /// Whether the replica took the leadership over, or stood aside for the one that does.
    Transfer {
        accepted: bool,
    },
    Snapshot(VoteOf),
    Digest(DigestAnswer),
    Refused(NoReplica),
}

/// What a replica has done with an append. The leader knows which entries it has sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum AppendOutcome {
    Success,
    /// The replica does not have the previous entry.
    Conflict,
    HigherVote(VoteOf),
}

/// Why a request was not given to a replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum NoReplica {
    #[error("the peer does not run the group")]
    Unknown,
    #[error("the peer's replica has stopped, or its disk is full")]
    Stopped,
    #[error("the peer could not read the request")]
    Unreadable,
}

/// Whether these bytes are an answer; they go to whoever waits for the call, not to a group.
pub(crate) fn is_answer(frame: &[u8]) -> bool {
    addressee(frame).is_answer
}

/// The call of a frame, unless even that is unreadable.
pub(crate) fn call_of(frame: &[u8]) -> Option<CallId> {
    addressee(frame).call.map(CallId)
}

/// The replica that a request is for, on this node.
pub(crate) fn asked_replica(frame: &[u8], node: NodeId) -> ReplicaId {
    match addressee(frame).replica {
        0 => ReplicaId::new(node.get()),
        replica => ReplicaId::new(replica),
    }
}

fn addressee(frame: &[u8]) -> generated::Addressee {
    let mut addressee = generated::Addressee::default();
    // What was read before the damage counts.
    _ = addressee.merge_length_delimited(frame);
    addressee
}

/// Whether a group may have come to this term, for a replica that knows `own`.
pub(crate) fn is_possible_term(term: Term, own: Term) -> bool {
    term.get() <= own.get().saturating_add(TERMS_AHEAD_MAX)
}

fn check_term(term: u64, own: u64) -> Result<(), Malformed> {
    match is_possible_term(Term::new(term), Term::new(own)) {
        true => Ok(()),
        false => Err(Malformed("an impossible term")),
    }
}

impl RaftRequest {
    /// The term in which it is sent; 0 if terms do not matter to it.
    pub(crate) fn term(&self) -> u64 {
        let vote = match self {
            Self::Append { request, .. } => &request.vote,
            Self::Vote(request) | Self::PreVote(request) => &request.vote,
            Self::Transfer(request) => request.from_leader(),
            Self::Snapshot(part) => &part.vote,
            Self::Digest(_) => return 0,
        };
        vote.leader_id().term
    }

    /// Refuses what cannot be true for a replica that knows the term `own`.
    pub(crate) fn check(&self, own: u64) -> Result<(), Malformed> {
        check_term(self.term(), own)
    }

    /// The frame of this request to a replica that has the number of its node.
    #[cfg(any(test, fuzzing))]
    pub(crate) fn encode(self, call: CallId, group: GroupId) -> Frame {
        self.encode_to(None, call, group)
    }

    /// The frame of this request. Entries are shared, not copied. `replica`: which one is asked, if it has another
    /// number than its node.
    pub(crate) fn encode_to(self, replica: Option<ReplicaId>, call: CallId, group: GroupId) -> Frame {
        let content = match self {
            Self::Append { request, term_starts } => return encode_append(request, &term_starts, replica, call, group),
            Self::Vote(request) => Content::Vote(vote_request_to_wire(&request)),
            Self::PreVote(request) => Content::PreVote(vote_request_to_wire(&request)),
            Self::Transfer(request) => Content::Transfer(generated::Transfer {
                from: Some(vote_to_wire(request.from_leader())),
                to: *request.to_node_id(),
                last: request.last_log_id().map(log_id_to_wire),
            }),
            Self::Snapshot(part) => {
                let content = Content::Snapshot(generated::SnapshotPart {
                    vote: Some(vote_to_wire(&part.vote)),
                    last: part.meta.last_log_id.as_ref().map(log_id_to_wire),
                    membership: encode_stored(&part.meta.last_membership),
                    total_bytes: part.total,
                    offset: part.offset,
                    checksum: Some(crc32c::crc32c(&part.bytes)),
                    term_starts: term_starts_to_wire(&part.term_starts),
                });
                return vec![request_head(call, replica, content), part.bytes].into();
            }
            Self::Digest(request) => Content::Digest(generated::DigestRequest {
                index: request.at.get(),
                feature_level: request.level.get().into(),
            }),
        };
        request_head(call, replica, content).into()
    }

    /// Reads a request about `group`.
    pub(crate) fn decode(frame: &Bytes, group: GroupId) -> Result<Self, Malformed> {
        let (_, content, mut rest) = read_head(frame)?;
        let request = match content {
            Content::Append(append) => Self::Append {
                term_starts: term_starts_from_wire(&append.term_starts)?,
                request: decode_append(append, &mut rest, group)?,
            },
            Content::Vote(request) => Self::Vote(vote_request_from_wire(request)?),
            Content::PreVote(request) => Self::PreVote(vote_request_from_wire(request)?),
            Content::Transfer(generated::Transfer { from, to, last }) => {
                let last = last.map(log_id_from_wire);
                Self::Transfer(TransferLeaderRequest::new(vote_from_wire(from)?, to, last))
            }
            Content::Digest(request) => {
                let level = request
                    .feature_level
                    .try_into()
                    .map_err(|_| Malformed("a feature level"))?;
                Self::Digest(DigestRequest {
                    at: LogIndex::new(request.index),
                    level: FeatureLevel::new(level),
                })
            }
            Content::Snapshot(part) if part.checksum != Some(crc32c::crc32c(&rest)) => {
                return Err(Malformed("a damaged part of a snapshot"));
            }
            Content::Snapshot(part) => Self::Snapshot(SnapshotPart {
                vote: vote_from_wire(part.vote)?,
                meta: SnapshotMeta {
                    last_log_id: part.last.map(log_id_from_wire),
                    last_membership: decode_stored(&part.membership)
                        .map_err(|_| Malformed("a snapshot's membership"))?,
                },
                total: part.total_bytes,
                offset: part.offset,
                bytes: std::mem::take(&mut rest),
                term_starts: term_starts_from_wire(&part.term_starts)?,
            }),
            Content::AppendAnswer(_)
            | Content::VoteAnswer(_)
            | Content::TransferAnswer(_)
            | Content::SnapshotAnswer(_)
            | Content::DigestAnswer(_)
            | Content::Refusal(_) => return Err(Malformed("an answer where a request belongs")),
        };
        end(&rest)?;
        Ok(request)
    }
}

impl RaftAnswer {
    /// Refuses what cannot be true for the answer to a request of the term `asked`.
    pub(crate) fn check(&self, asked: u64) -> Result<(), Malformed> {
        let vote = match self {
            Self::Append(AppendOutcome::HigherVote(vote)) | Self::Snapshot(vote) => vote,
            Self::Vote(answer) => &answer.vote,
            Self::Append(_) | Self::Transfer { .. } | Self::Digest(_) | Self::Refused(_) => return Ok(()),
        };
        check_term(vote.leader_id().term, asked)
    }

    /// The frame of this answer.
    pub(crate) fn encode(&self, call: CallId) -> Frame {
        let content = match self {
            Self::Append(answer) => Content::AppendAnswer(append_answer_to_wire(answer)),
            Self::Vote(answer) => Content::VoteAnswer(generated::VoteAnswer {
                vote: Some(vote_to_wire(&answer.vote)),
                is_granted: answer.vote_granted,
                last: answer.last_log_id.as_ref().map(log_id_to_wire),
            }),
            Self::Transfer { accepted } => {
                Content::TransferAnswer(generated::TransferAnswer { is_accepted: *accepted })
            }
            Self::Snapshot(vote) => Content::SnapshotAnswer(generated::SnapshotAnswer {
                vote: Some(vote_to_wire(vote)),
            }),
            Self::Digest(answer) => Content::DigestAnswer(digest_answer_to_wire(answer)),
            Self::Refused(why) => {
                let refusal = match why {
                    NoReplica::Unknown => generated::Refusal::UnknownGroup,
                    NoReplica::Stopped => generated::Refusal::Stopped,
                    NoReplica::Unreadable => generated::Refusal::Unreadable,
                };
                Content::Refusal(refusal as i32)
            }
        };
        head(generated::Head {
            call: Some(call.0),
            is_answer: true,
            content: Some(content),
            replica: 0,
        })
        .into()
    }

    /// Reads an answer.
    pub(crate) fn decode(frame: &Bytes) -> Result<(CallId, Self), Malformed> {
        let (call, content, rest) = read_head(frame)?;
        let answer = match content {
            Content::AppendAnswer(answer) => Self::Append(append_answer_from_wire(answer)?),
            Content::VoteAnswer(generated::VoteAnswer { vote, is_granted, last }) => {
                let last = last.map(log_id_from_wire);
                Self::Vote(VoteResponse::new(vote_from_wire(vote)?, last, is_granted))
            }
            Content::TransferAnswer(answer) => Self::Transfer {
                accepted: answer.is_accepted,
            },
            Content::SnapshotAnswer(answer) => Self::Snapshot(vote_from_wire(answer.vote)?),
            Content::DigestAnswer(answer) => Self::Digest(digest_answer_from_wire(answer)?),
            Content::Refusal(refusal) => Self::Refused(match generated::Refusal::try_from(refusal) {
                Ok(generated::Refusal::UnknownGroup) => NoReplica::Unknown,
                Ok(generated::Refusal::Stopped) => NoReplica::Stopped,
                Ok(generated::Refusal::Unreadable) => NoReplica::Unreadable,
                Ok(generated::Refusal::Unspecified) | Err(_) => {
                    return Err(Malformed("unknown reason of a refusal"));
                }
            }),
            Content::Append(_)
            | Content::Vote(_)
            | Content::PreVote(_)
            | Content::Transfer(_)
            | Content::Digest(_)
            | Content::Snapshot(_) => return Err(Malformed("a request where an answer belongs")),
        };
        end(&rest)?;
        Ok((call, answer))
    }
}

fn request_head(call: CallId, replica: Option<ReplicaId>, content: Content) -> Bytes {
    head(generated::Head {
        call: Some(call.0),
        is_answer: false,
        content: Some(content),
        replica: replica.map_or(0, ReplicaId::get),
    })
}

/// A head, behind its length.
fn head(head: generated::Head) -> Bytes {
    head.encode_length_delimited_to_vec().into()
}

/// What a head says, and what is behind it.
fn read_head(frame: &Bytes) -> Result<(CallId, Content, Bytes), Malformed> {
    let mut rest = frame.clone();
    let head = generated::Head::decode_length_delimited(&mut rest).map_err(|_| Malformed("its head"))?;
    let call = head.call.ok_or(Malformed("no call"))?;
    let content = head.content.ok_or(Malformed("unknown kind"))?;
    Ok((CallId(call), content, rest))
}

fn end(rest: &Bytes) -> Result<(), Malformed> {
    match rest.is_empty() {
        true => Ok(()),
        false => Err(Malformed("bytes behind its end")),
    }
}

fn term_starts_to_wire(starts: &TermStarts) -> Vec<generated::TermStart> {
    let to_wire = |start: &TermStart| generated::TermStart {
        term: start.term.get(),
        index: start.index.get(),
        leader: start.leader_number(),
    };
    starts.iter().map(to_wire).collect()
}

fn term_starts_from_wire(starts: &[generated::TermStart]) -> Result<TermStarts, Malformed> {
    let from_wire = |start: &generated::TermStart| TermStart::from_numbers(start.term, start.index, start.leader);
    TermStarts::checked(starts.iter().map(from_wire).collect()).map_err(|_| Malformed("the starts of terms"))
}

fn encode_append(
    request: AppendEntriesRequest<RaftTypes>,
    term_starts: &TermStarts,
    replica: Option<ReplicaId>,
    call: CallId,
    group: GroupId,
) -> Frame {
    // The first piece is the head, which has to know the others' lengths.
    let mut pieces = Vec::with_capacity(1 + request.entries.len());
    pieces.push(Bytes::new());
    pieces.extend(
        request
            .entries
            .into_iter()
            .map(|entry| entry.seal(group).bytes().clone()),
    );
    let entry_bytes = pieces[1..]
        .iter()
        .map(|entry| u32::try_from(entry.len()).expect("an entry's length is a u32 in its header"));
    let append = Content::Append(generated::Append {
        vote: Some(vote_to_wire(&request.vote)),
        previous: request.prev_log_id.as_ref().map(log_id_to_wire),
        committed: request.leader_commit.as_ref().map(log_id_to_wire),
        entry_bytes: entry_bytes.collect(),
        term_starts: term_starts_to_wire(term_starts),
    });
    pieces[0] = request_head(call, replica, append);
    pieces.into()
}

fn decode_append(
    append: generated::Append,
    rest: &mut Bytes,
    group: GroupId,
) -> Result<AppendEntriesRequest<RaftTypes>, Malformed> {
    let entries = append.entry_bytes.into_iter().map(|length| {
        let length = length as usize;
        if length > rest.len() {
            return Err(Malformed("cut short"));
        }
        let entry = Entry::parse(rest.split_to(length)).map_err(|_| Malformed("a damaged entry"))?;
        if entry.header().group != group {
            return Err(Malformed("an entry of another group"));
        }
        LogEntry::stored(entry).map_err(|_| Malformed("a membership entry"))
    });
    let request = AppendEntriesRequest {
        vote: vote_from_wire(append.vote)?,
        prev_log_id: append.previous.map(log_id_from_wire),
        entries: entries.collect::<Result<_, _>>()?,
        leader_commit: append.committed.map(log_id_from_wire),
    };
    check_order(&request)?;
    Ok(request)
}

/// A log has no gaps, and its terms never fall. Whoever stored anything else could not be mended.
fn check_order(request: &AppendEntriesRequest<RaftTypes>) -> Result<(), Malformed> {
    let term = request.vote.leader_id().term;
    let mut last = request.prev_log_id;
    for entry in &request.entries {
        let this = entry.log_id();
        let next = last.map_or(Some(0), |last| last.index().checked_add(1));
        let last_term = last.map_or(0, |last| last.committed_leader_id().term);
        let this_term = this.committed_leader_id().term;
        if next != Some(this.index()) || this_term < last_term || this_term > term {
            return Err(Malformed("entries that do not follow each other"));
        }
        last = Some(this);
    }
    Ok(())
}

fn append_answer_to_wire(answer: &AppendOutcome) -> generated::AppendAnswer {
    use generated::append_answer::Outcome;
    let outcome = match answer {
        AppendOutcome::Success => Outcome::Success(generated::Nothing {}),
        AppendOutcome::Conflict => Outcome::Conflict(generated::Nothing {}),
        AppendOutcome::HigherVote(vote) => Outcome::HigherVote(vote_to_wire(vote)),
    };
    let outcome = Some(outcome);
    generated::AppendAnswer { outcome }
}

fn append_answer_from_wire(answer: generated::AppendAnswer) -> Result<AppendOutcome, Malformed> {
    use generated::append_answer::Outcome;
    Ok(match answer.outcome.ok_or(Malformed("unknown outcome of an append"))? {
        Outcome::Success(_) => AppendOutcome::Success,
        Outcome::Conflict(_) => AppendOutcome::Conflict,
        Outcome::HigherVote(vote) => AppendOutcome::HigherVote(vote_from_wire(Some(vote))?),
    })
}

fn digest_answer_to_wire(answer: &DigestAnswer) -> generated::DigestAnswer {
    use generated::digest_answer::Outcome;
    let outcome = match answer {
        DigestAnswer::Digest(digest) => Some(Outcome::Digest(Bytes::copy_from_slice(digest.as_bytes()))),
        DigestAnswer::Passed(applied) => Some(Outcome::Passed(applied.get())),
        DigestAnswer::Unknown => None,
    };
    generated::DigestAnswer { outcome }
}

fn digest_answer_from_wire(answer: generated::DigestAnswer) -> Result<DigestAnswer, Malformed> {
    use generated::digest_answer::Outcome;
    Ok(match answer.outcome {
        Some(Outcome::Digest(bytes)) => {
            let bytes = bytes[..].try_into().map_err(|_| Malformed("a digest's length"))?;
            DigestAnswer::Digest(Digest::from_bytes(bytes))
        }
        Some(Outcome::Passed(applied)) => DigestAnswer::Passed(LogIndex::new(applied)),
        None => DigestAnswer::Unknown,
    })
}

fn vote_request_to_wire(request: &VoteRequest<RaftTypes>) -> generated::VoteRequest {
    generated::VoteRequest {
        vote: Some(vote_to_wire(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id_to_wire),
        is_leadership_transfer: request.leadership_transfer_from.is_some(),
    }
}

fn vote_request_from_wire(request: generated::VoteRequest) -> Result<VoteRequest<RaftTypes>, Malformed> {
    let last = request.last.map(log_id_from_wire);
    let mut read = VoteRequest::new(vote_from_wire(request.vote)?, last);
    // The frame does not name the leader that hands over. The voter puts in its own: see `Replica::vote`.
    read.leadership_transfer_from = request.is_leadership_transfer.then_some(read.vote);
    Ok(read)
}

fn vote_to_wire(vote: &VoteOf) -> generated::Vote {
    let leader = vote.leader_id();
    generated::Vote {
        term: leader.term,
        replica: leader.voted_for,
        is_committed: vote.is_committed(),
    }
}

fn vote_from_wire(vote: Option<generated::Vote>) -> Result<VoteOf, Malformed> {
    let vote = vote.ok_or(Malformed("no vote"))?;
    let leader = LeaderId {
        term: vote.term,
        voted_for: vote.replica,
    };
    Ok(VoteOf::from_leader_id(leader, vote.is_committed))
}

fn log_id_to_wire(log_id: &RaftLogId) -> generated::LogId {
    generated::LogId {
        term: log_id.committed_leader_id().term,
        index: log_id.index(),
    }
}

fn log_id_from_wire(log_id: generated::LogId) -> RaftLogId {
    RaftLogId::new(CommittedLeaderId::new(log_id.term), log_id.index)
}

#[cfg(test)]
mod tests {
    use nsquorum_storage::EntryKind;

    use super::*;

    fn vote(term: u64, node: u64, committed: bool) -> VoteOf {
        VoteOf::from_leader_id(LeaderId { term, voted_for: node }, committed)
    }

    fn log_id(term: u64, index: u64) -> RaftLogId {
        RaftLogId::new(CommittedLeaderId::new(term), index)
    }

    fn bytes_of(frame: &Frame) -> Bytes {
        frame.slice(0, usize::MAX)
    }

    fn entry(group: u64, index: u64, body: &[u8]) -> LogEntry {
        let entry = Entry::copy_of(
            body,
            EntryKind::TopicBatch,
            GroupId::new(group),
            Term::new(3),
            LogIndex::new(index),
        );
        LogEntry::stored(entry).expect("no membership")
    }

    fn append() -> RaftRequest {
        let request = AppendEntriesRequest {
            vote: vote(3, 1, true),
            prev_log_id: Some(log_id(2, 6)),
            entries: vec![entry(7, 7, b"seven"), entry(7, 8, b"")],
            leader_commit: Some(log_id(2, 5)),
        };
        let term_starts = starts();
        RaftRequest::Append { request, term_starts }
    }

    fn starts() -> TermStarts {
        TermStarts::checked(vec![
            TermStart::from_numbers(1, 1, 0),
            TermStart::from_numbers(2, 4, 77),
        ])
        .unwrap()
    }

    #[test]
    fn an_append_arrives_with_the_stored_bytes() {
        let frame = bytes_of(&append().encode(CallId(9), GroupId::new(7)));
        assert!(!is_answer(&frame));
        assert_eq!(call_of(&frame), Some(CallId(9)));
        let Ok(RaftRequest::Append {
            request: read,
            term_starts,
        }) = RaftRequest::decode(&frame, GroupId::new(7))
        else {
            panic!("an append");
        };
        assert_eq!(term_starts, starts());
        assert_eq!(read.vote, vote(3, 1, true));
        assert_eq!(read.prev_log_id, Some(log_id(2, 6)));
        assert_eq!(read.leader_commit, Some(log_id(2, 5)));
        let bodies: Vec<_> = read
            .entries
            .iter()
            .map(|entry| entry.as_stored().expect("stored").payload())
            .collect();
        assert_eq!(bodies, [&b"seven"[..], &b""[..]]);
        assert!(
            RaftRequest::decode(&frame, GroupId::new(8)).is_err(),
            "entries of another group are refused"
        );
    }

    #[test]
    fn damage_and_cuts_are_refused() {
        let frame = bytes_of(&append().encode(CallId(9), GroupId::new(7)));
        for cut in 0..frame.len() {
            assert!(
                RaftRequest::decode(&frame.slice(..cut), GroupId::new(7)).is_err(),
                "cut at {cut}"
            );
        }
        let longer = Bytes::from([&frame[..], &[0]].concat());
        assert!(RaftRequest::decode(&longer, GroupId::new(7)).is_err(), "a byte more");
        let mut damaged = frame.to_vec();
        let last = damaged.len() - 50;
        damaged[last] ^= 1;
        assert!(RaftRequest::decode(&damaged.into(), GroupId::new(7)).is_err());
    }

    #[test]
    fn entries_that_do_not_follow_each_other_are_refused() {
        let group = GroupId::new(7);
        // The previous entry is 6 of term 2; the leader is of term 3, and so is every entry here.
        for (indexes, is_right) in [
            (vec![7, 8], true),
            (vec![], true),
            (vec![8], false),
            (vec![7, 7], false),
            (vec![7, 9], false),
            (vec![u64::MAX], false),
        ] {
            for (term, is_right) in [(3, is_right), (2, indexes.is_empty())] {
                let request = AppendEntriesRequest {
                    vote: vote(term, 1, true),
                    prev_log_id: Some(log_id(2, 6)),
                    entries: indexes.iter().map(|index| entry(7, *index, b"")).collect(),
                    leader_commit: None,
                };
                let term_starts = TermStarts::default();
                let request = RaftRequest::Append { request, term_starts };
                let read = RaftRequest::decode(&bytes_of(&request.encode(CallId(1), group)), group);
                assert_eq!(read.is_ok(), is_right, "{indexes:?} in term {term}");
            }
        }
    }

    #[test]
    fn a_request_says_which_replica_it_is_for() {
        let node = NodeId::new(3);
        let frame = bytes_of(&append().encode(CallId(9), GroupId::new(7)));
        assert_eq!(asked_replica(&frame, node), ReplicaId::new(3));
        let later = ReplicaId::new(1 << 40);
        let frame = bytes_of(&append().encode_to(Some(later), CallId(9), GroupId::new(7)));
        assert_eq!(asked_replica(&frame, node), later);
        assert!(RaftRequest::decode(&frame, GroupId::new(7)).is_ok());
    }

    /// Raft goes on from the highest term that it hears of. After the last one nobody can be elected.
    #[test]
    fn an_impossible_term_is_refused_in_requests_and_answers() {
        for (term, is_right) in [(7, true), (3 + TERMS_AHEAD_MAX, true), (u64::MAX, false)] {
            let request = VoteRequest::new(vote(term, 2, false), None);
            assert_eq!(RaftRequest::PreVote(request.clone()).check(3).is_ok(), is_right);
            assert_eq!(RaftRequest::Vote(request).check(3).is_ok(), is_right);
            let higher = AppendOutcome::HigherVote(vote(term, 2, false));
            assert_eq!(RaftAnswer::Append(higher).check(3).is_ok(), is_right);
            let answer = VoteResponse::new(vote(term, 2, false), None, true);
            assert_eq!(RaftAnswer::Vote(answer).check(3).is_ok(), is_right);
        }
    }

    #[test]
    fn votes_transfers_and_snapshots_survive_the_round_trip() {
        let group = GroupId::new(7);
        let mut request = VoteRequest::new(vote(4, 2, false), Some(log_id(3, 8)));
        request.leadership_transfer_from = Some(request.vote);
        let frame = bytes_of(&RaftRequest::Vote(request.clone()).encode(CallId(1), group));
        assert!(matches!(RaftRequest::decode(&frame, group), Ok(RaftRequest::Vote(read)) if read == request));
        request.leadership_transfer_from = None;
        let frame = bytes_of(&RaftRequest::PreVote(request.clone()).encode(CallId(1), group));
        assert!(matches!(RaftRequest::decode(&frame, group), Ok(RaftRequest::PreVote(read)) if read == request));
        let transfer = TransferLeaderRequest::new(vote(4, 2, true), 3, None);
        let frame = bytes_of(&RaftRequest::Transfer(transfer.clone()).encode(CallId(1), group));
        assert!(matches!(RaftRequest::decode(&frame, group), Ok(RaftRequest::Transfer(read)) if read == transfer));
        let part = SnapshotPart {
            vote: vote(4, 2, true),
            meta: SnapshotMeta {
                last_log_id: Some(log_id(3, 8)),
                last_membership: openraft::StoredMembership::default(),
            },
            total: 10,
            offset: 4,
            bytes: Bytes::from_static(b"state"),
            term_starts: starts(),
        };
        let frame = bytes_of(&RaftRequest::Snapshot(part.clone()).encode(CallId(1), group));
        let Ok(RaftRequest::Snapshot(read)) = RaftRequest::decode(&frame, group) else {
            panic!("a snapshot's part");
        };
        assert_eq!((read.vote, read.meta, read.bytes), (part.vote, part.meta, part.bytes));
        assert_eq!(read.term_starts, part.term_starts);
        assert_eq!((read.total, read.offset), (10, 4));
        let mut damaged = frame.to_vec();
        damaged[frame.len() - 1] ^= 1;
        assert!(RaftRequest::decode(&damaged.into(), group).is_err());
    }

    #[test]
    fn answers_survive_the_round_trip() {
        let answers = [
            RaftAnswer::Append(AppendOutcome::Success),
            RaftAnswer::Append(AppendOutcome::Conflict),
            RaftAnswer::Append(AppendOutcome::HigherVote(vote(5, 3, false))),
            RaftAnswer::Vote(VoteResponse::new(vote(5, 3, false), None, true)),
            RaftAnswer::Transfer { accepted: true },
            RaftAnswer::Snapshot(vote(5, 3, true)),
            RaftAnswer::Digest(DigestAnswer::Digest(Digest::of(b"state"))),
            RaftAnswer::Digest(DigestAnswer::Passed(LogIndex::new(8))),
            RaftAnswer::Digest(DigestAnswer::Unknown),
            RaftAnswer::Refused(NoReplica::Unknown),
            RaftAnswer::Refused(NoReplica::Stopped),
            RaftAnswer::Refused(NoReplica::Unreadable),
        ];
        for answer in answers {
            let frame = bytes_of(&answer.encode(CallId(77)));
            assert!(is_answer(&frame));
            let (call, read) = RaftAnswer::decode(&frame).expect("own encoding");
            assert_eq!(call, CallId(77));
            assert_eq!(format!("{read:?}"), format!("{answer:?}"));
            for cut in 0..frame.len() {
                assert!(
                    RaftAnswer::decode(&frame.slice(..cut)).is_err(),
                    "{answer:?} cut at {cut}"
                );
            }
            let longer = Bytes::from([&frame[..], &[0]].concat());
            assert!(RaftAnswer::decode(&longer).is_err(), "{answer:?} and a byte more");
        }
    }
}
