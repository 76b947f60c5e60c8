//! One page of an export.

use nsquorum_api::export::{ExportedMessage, Page, PageStart};
use nsquorum_api::{Error, ErrorCode, Id, MESSAGES_MAX, Timestamp};
use nsquorum_topic::{MessageView, Seq};

use super::search::{BODY_BYTES_MAX, FAILURES_MAX};
use super::step::{Leader, Next};
use crate::administration::operation::Answer;
use crate::administration::refusals::unavailable;
use crate::topic_leader::reads::{FetchResult, Fetcher};

/// What one byte of a header can take in JSON.
const ESCAPED_BYTES_MAX: usize = 6;

#[derive(Debug)]
pub(super) struct Export {
    start: PageStart,
    /// The number that `start` meant when the messages were chosen.
    asked: Seq,
    messages: Vec<MessageView>,
    failures: Vec<String>,
}

impl Export {
    pub(super) fn new(start: PageStart) -> Self {
        Self {
            start,
            asked: Seq::default(),
            messages: Vec::new(),
            failures: Vec::new(),
        }
    }

    pub(super) fn fetch_done(&mut self, messages: FetchResult) {
        match messages {
            Ok(messages) if messages.iter().all(MessageView::is_intact) => self.messages = messages,
            Ok(_) => self.failures.push("a message is damaged".to_owned()),
            Err(failure) => self.failures.push(failure.error.to_string()),
        }
    }

    pub(super) fn lasting_failure(&self) -> Option<String> {
        self.failures.get(FAILURES_MAX as usize).cloned()
    }

    pub(super) fn step(&mut self, operation: u64, leader: &Leader<'_>) -> Result<Next, Error> {
        let (state, ids) = (&leader.topic.state, &leader.context.ids);
        if let Some(why) = self.lasting_failure() {
            return Err(unavailable(format!("the log cannot be read: {why}")));
        }
        if state.queue.kept().is_none() {
            return Err(ErrorCode::NotKept.because("the topic does not keep its messages: set keep"));
        }
        if self.messages.is_empty() {
            // Messages that still wait may be older than the kept ones.
            let waiting = state
                .channels()
                .filter(|channel| channel.as_view().is_none())
                .map(|channel| channel.finished_above_floor_last().map_or(channel.floor(), Seq::next));
            let oldest = waiting.fold(state.queue.retainable_end(), Seq::min);
            self.asked = self
                .start
                .number
                .map(Seq::new)
                .or(self.start.id.map(|id| ids.seq_from(id.0)))
                .unwrap_or(oldest);
            let is_readable = |seq: &Seq| *seq < state.next_seq() && state.queue.next_readable(*seq) == Some(*seq);
            let first = Some(self.asked).filter(is_readable).unwrap_or(self.asked.max(oldest));
            let seqs = Vec::from_iter((0..MESSAGES_MAX).map(|count| first.plus(count)).take_while(is_readable));
            if !seqs.is_empty() {
                return Ok(Next::Read(leader.topic.fetch(Fetcher::Operation(operation), &seqs)));
            }
        }
        let mut page = Page {
            group: leader.context.group.get(),
            asked: self.asked.get(),
            end: state.next_seq().get(),
            ..Page::default()
        };
        let mut room = BODY_BYTES_MAX;
        for message in self
            .messages
            .chunk_by(|one, next| one.seq.next() == next.seq)
            .next()
            .unwrap_or_default()
        {
            let offset = if message.seq == self.asked {
                self.start.offset
            } else {
                0
            };
            let body = message.body.get(offset as usize..).unwrap_or_default();
            if body.len() > room && !page.messages.is_empty() {
                break;
            }
            let [dedup_key, order_key] = [&message.keys.dedup, &message.keys.order]
                .map(|key| key.as_ref().map(|key| key.bytes().to_vec()).unwrap_or_default());
            page.messages.push(ExportedMessage {
                number: message.seq.get(),
                id: Id(ids.of(message.seq)),
                timestamp: Timestamp(message.published_at.get()),
                dedup_key,
                order_key,
                headers: message.keys.headers.to_map(),
                body: body[..body.len().min(room)].to_vec(),
            });
            page.is_cut |= body.len() > room;
            room = room.saturating_sub(body.len() + ESCAPED_BYTES_MAX * message.keys.headers.encoded().len());
        }
        Ok(Next::Answer(Answer::Page(page)))
    }
}
