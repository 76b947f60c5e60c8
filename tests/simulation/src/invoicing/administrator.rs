//! An administrator who peeks, searches, redrives, discards, releases keys, seeks and changes limits, and tries to
//! destroy what is protected.

use std::time::Duration;

use nsquorum_api::{
    ChangeOptions, Effect, Error, ErrorCode, Id, MESSAGES_MAX, Peek, Position, Selection, StateFilter, TopicChange,
};
use nsquorum_broker::SearchPlace;
use nsquorum_protocol::ChannelName;

use super::invoice::Invoice;
use super::record::{Connection, Phase, Removal};
use super::setup::{ChannelSetup, configure, request, topic};
use crate::trace;

pub(super) async fn administer(connection: &Connection) {
    let Connection { setup, dice, .. } = connection;
    while connection.lasts() {
        match connection.phase {
            Phase::Busy => act(connection, dice.pick(&setup.channels)).await,
            Phase::Draining => {}
            // A consumer that disconnects can still use up a message's attempts.
            Phase::Mended => {
                for channel in setup.channels.iter().filter(|channel| channel.max_attempts.is_some()) {
                    operate(connection, TopicChange::Redrive(channel.name.clone(), Selection::All)).await;
                }
            }
        }
        tokio::time::sleep(dice.millis(1, 300)).await;
    }
}

/// The ids of a channel's oldest dead letters; `None` without an answer.
pub(crate) async fn dead_letters(connection: Connection, channel: ChannelName) -> Option<Vec<Id>> {
    peek(&connection, &channel, Some(StateFilter::Dead), MESSAGES_MAX).await
}

async fn act(connection: &Connection, channel: &ChannelSetup) {
    let Connection { setup, dice, .. } = connection;
    let name = channel.name.clone();
    let choice = dice.below(100);
    if choice >= 80 && setup.is_protected {
        return destroy(connection, channel).await;
    }
    let state = channel.max_attempts.filter(|_| choice < 60).map(|_| StateFilter::Dead);
    let found = peek(connection, &name, state, 5).await.filter(|ids| !ids.is_empty());
    let id = found.map(|ids| *dice.pick(&ids));
    let operation = match (choice, id, channel.max_attempts) {
        (0..30, Some(id), Some(_)) => {
            let selections = [
                Selection::All,
                Selection::First(2),
                Selection::One(id),
                Selection::Among(vec![id, Id(id.0 + 1)]),
            ];
            TopicChange::Redrive(name, dice.pick(&selections).clone())
        }
        // Rare, because afterwards the checker cannot tell which dead letters may go.
        (30..32, Some(_), Some(_)) => TopicChange::Discard(name, Selection::First(2)),
        (32..55, Some(id), Some(_)) if setup.dedup_key.is_some() => return release(connection, id).await,
        (32..60, Some(id), Some(_)) => TopicChange::Discard(name, Selection::One(id)),
        (60..70, Some(id), _) if setup.dedup_key.is_some() => {
            for channel in &setup.channels {
                operate(connection, TopicChange::Finish(channel.name.clone(), id)).await;
            }
            return release(connection, id).await;
        }
        (60..75, Some(id), _) => TopicChange::Finish(name, id),
        (75..85, _, Some(limit)) if !setup.is_protected => {
            let limit = *dice.pick(&[limit, limit.div_ceil(2), 1]);
            configure(Some(&name), &[("max_attempts", limit.to_string())])
        }
        (85..88, _, _) if !setup.is_protected => {
            let settings = [("rate", "1000/s"), ("max_in_flight", "30"), ("last_attempt", "shared")];
            configure(
                Some(&name),
                &settings.map(|(name, value)| (name, dice.pick(&[value, ""]).to_string())),
            )
        }
        (88..92, _, _) if !setup.is_protected => {
            configure(Some(&name), &[("fair", dice.pick(&["on", "on", "off"]).to_string())])
        }
        (88.., _, _) if setup.span().is_some() => TopicChange::Seek {
            channel: setup.sought().clone(),
            to: *dice.pick(&[Position::Begin, Position::Begin, id.map_or(Position::End, Position::Id)]),
            may_drop: true,
            with_withdrawn: dice.percent(30),
        },
        _ => return find(connection).await,
    };
    operate(connection, operation).await;
}

/// Producers then send the invoice again, as it was or mended.
async fn release(connection: &Connection, id: Id) {
    let asked = connection.record.lock().next_moment();
    for channel in connection
        .setup
        .channels
        .iter()
        .filter(|_| !connection.setup.is_protected)
    {
        connection
            .record
            .lock()
            .removals
            .entry((channel.name.clone(), Removal::Dead(id)))
            .or_insert(asked);
    }
    if operate(connection, TopicChange::ReleaseKey { id, force: false })
        .await
        .is_some()
    {
        let record = &mut *connection.record.lock();
        let (at, version) = (record.next_moment(), connection.dice.below(2));
        record.released.entry(id).or_insert(at);
        let seen = record.peeked.iter().find(|(peeked, _)| *peeked == id);
        record
            .outbox
            .extend(seen.map(|(_, invoice)| Invoice { version, ..*invoice }));
    }
}

/// A search that comes to its end has found what was seen before it, and is kept.
async fn find(connection: &Connection) {
    let (setup, seen) = (&connection.setup, connection.record.lock().peeked.last().copied());
    let Some((id, invoice)) = seen.filter(|_| setup.span().is_some() && !setup.expires()) else {
        return;
    };
    let (text, mut next) = (
        String::from_utf8_lossy(&invoice.body(setup)).into_owned(),
        Some(SearchPlace::Bodies(Id(u64::MAX))),
    );
    while let Some(place) = next {
        match judge(
            connection,
            "a search",
            false,
            connection.broker.leaders().sift(&topic(), &text, place).await,
        ) {
            Some(sifted) if !sifted.ids.contains(&id) => next = sifted.next,
            _ => return,
        }
    }
    trace::fail(format_args!("a search has ended without {id}"));
}

async fn peek(connection: &Connection, of: &ChannelName, state: Option<StateFilter>, count: u64) -> Option<Vec<Id>> {
    let peek = Peek {
        channel: Some(of.clone()),
        state,
        count,
        ..Peek::default()
    };
    let found = connection.broker.leaders().peek(&topic(), peek).await;
    let mut ids = Vec::new();
    for message in judge(connection, "a peek", false, found)? {
        match Invoice::of_body(&message.body, &connection.setup) {
            Some(invoice) => connection.record.lock().peeked.push((message.id, invoice)),
            None => trace::fail(format_args!("invoices/{of}: {} shows what nobody sent", message.id)),
        }
        ids.push(message.id);
    }
    Some(ids)
}

/// Returns the answer, if the request was carried out.
async fn operate(connection: &Connection, operation: TopicChange) -> Option<Effect> {
    let is_seek = matches!(operation, TopicChange::Seek { .. });
    let is_forbidden = connection.setup.is_protected && !matches!(operation, TopicChange::Redrive(..));
    if let Some(removal) = removal(&operation).filter(|_| !is_forbidden) {
        let mut record = connection.record.lock();
        let at = record.next_moment();
        record.removals.entry(removal).or_insert(at);
    }
    if is_seek {
        connection.record.lock().asks_seek();
    }
    let request = request(operation);
    let what = format!("{request:?}");
    trace::line(format_args!("{what} is asked"));
    let answer = connection.broker.change(request, ChangeOptions::default()).await;
    let answer = judge(connection, &what, is_forbidden, answer)?;
    if is_seek {
        connection
            .record
            .lock()
            .sought
            .push(answer.first_id.expect("a seek answers with an id"));
    }
    Some(answer)
}

fn removal(operation: &TopicChange) -> Option<(ChannelName, Removal)> {
    match operation {
        TopicChange::Discard(name, Selection::One(id)) => Some((name.clone(), Removal::Dead(*id))),
        TopicChange::Discard(name, _) => Some((name.clone(), Removal::AnyDead)),
        TopicChange::Finish(name, id) => Some((name.clone(), Removal::Unfinished(*id))),
        _ => None,
    }
}

async fn destroy(connection: &Connection, channel: &ChannelSetup) {
    let name = channel.name.clone();
    let action = match connection.dice.below(7) {
        0 => TopicChange::DeleteTopic,
        1 => TopicChange::EmptyTopic,
        2 => TopicChange::DeleteChannel(name),
        3 => TopicChange::EmptyChannel(name),
        4 if channel.max_attempts.is_some() => TopicChange::EmptyChannel(channel.view()),
        // Protection allows a longer `keep`.
        5 if connection.setup.keep > Some(Duration::from_secs(9)) => {
            return drop(operate(connection, configure(None, &[("keep", "9s".to_owned())])).await);
        }
        _ => {
            let (channel, to, may_drop) = (name, Position::End, true);
            return drop(
                operate(
                    connection,
                    TopicChange::Seek {
                        channel,
                        to,
                        may_drop,
                        with_withdrawn: false,
                    },
                )
                .await,
            );
        }
    };
    let what = format!("{action:?}");
    let answer = connection.broker.administer(&topic(), action).await;
    judge(connection, &what, true, answer);
}

fn judge<T>(connection: &Connection, what: &str, is_forbidden: bool, answer: Result<T, Error>) -> Option<T> {
    use ErrorCode::{InFlight, MessageNotFound, NotKept, Protected, StillDeliverable, TopicNotFound, Unavailable};
    let refusal = answer.as_ref().err();
    trace::line(format_args!("{what} is answered: {refusal:?}"));
    match (is_forbidden, refusal.map(|error| error.code)) {
        (true, Some(Protected)) => connection.record.lock().protected_count += 1,
        (_, Some(Unavailable)) | (false, None | Some(InFlight | MessageNotFound | NotKept | StillDeliverable)) => {}
        (_, Some(TopicNotFound)) => trace::fail(format_args!("{what}: the topic is said not to exist")),
        (true, None) => trace::fail(format_args!("{what} is carried out although the topic is protected")),
        (_, Some(code)) => trace::fail(format_args!("{what} is refused with {code}")),
    }
    answer.ok()
}
