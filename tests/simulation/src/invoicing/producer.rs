//! Producers with one outbox: each repeats what any of them is unsure of, so one invoice goes through several nodes.

use nsquorum_broker::{PublishError, PublishTicket, Publisher, Receipt};
use nsquorum_protocol::Headers;
use nsquorum_topic::{LogTime, NewMessage};

use super::invoice::Invoice;
use super::record::{Connection, Phase, Publish};
use super::setup::{Rule, topic};
use crate::trace;
use crate::world::node::PUBLISH_TIMEOUT;

const CUSTOMERS: u64 = 60;

/// A publish that is under way, by its place in the record.
struct Sent(usize, PublishTicket);

pub(super) async fn produce(connection: &Connection) {
    let Connection { setup, dice, .. } = connection;
    // A single key gets one message through for each round trip and sync.
    let is_one_key = setup.order_key.is_none() && setup.channels.iter().any(|channel| channel.is_ordered);
    let pause_max_ms = if is_one_key && connection.phase == Phase::Busy {
        4000
    } else {
        150
    };
    // Most faults of a run are shorter than a server's timeout. With a shorter one, publishes are shed.
    let timeout = if dice.percent(50) && connection.phase == Phase::Busy {
        dice.millis(5, 300)
    } else {
        PUBLISH_TIMEOUT
    };
    let mut publisher = connection.broker.publisher(timeout);
    while connection.lasts() {
        let publishes =
            (0..=dice.below(3)).filter_map(|_| send(connection, choose_publish(connection), Some(&mut publisher)));
        let mut first_failure: Option<PublishError> = None;
        for sent in publishes.collect::<Vec<_>>() {
            if first_failure.as_ref().is_some_and(PublishError::is_of_message) {
                // Its connection is closed, and the producer counts on it not being stored.
                let record = &mut *connection.record.lock();
                record.publishes[sent.0].answer = Some((record.next_moment(), Err(PublishError::BehindRefusal)));
            } else {
                first_failure = first_failure.or(await_answer(connection, sent).await.err());
            }
        }
        if first_failure.is_some() {
            publisher.fail();
            publisher = connection.broker.publisher(timeout);
        }
        tokio::time::sleep(dice.millis(1, pause_max_ms)).await;
    }
}

/// Repeats the first invoice, whose key the leader has had most time to forget, and publishes a new one. Returns the
/// new one if it was answered OK.
pub(crate) async fn probe(connection: Connection) -> Option<Invoice> {
    let new = connection.record.lock().write_invoice(Some(0));
    let (first, _) = connection.record.lock().written[0];
    _ = await_answer(&connection, send(&connection, vec![first], None)?).await;
    let is_stored = await_answer(&connection, send(&connection, vec![new], None)?)
        .await
        .is_ok();
    is_stored.then_some(new)
}

fn choose_publish(connection: &Connection) -> Vec<Invoice> {
    let Connection { setup, dice, .. } = connection;
    // One refused invoice refuses all beside it, and a given dedup key is that of one message.
    let is_single = connection.phase != Phase::Busy || setup.dedup_key == Some(Rule::Given);
    let count = if is_single { 1 } else { 1 + dice.below(3) };
    let mut invoices: Vec<Invoice> = (0..count).filter_map(|_| choose_invoice(connection)).collect();
    if let (Some(first), Some(Rule::Given)) = (invoices.first().copied(), setup.order_key) {
        invoices.retain(|invoice| invoice.customer == first.customer);
    }
    invoices
}

fn choose_invoice(connection: &Connection) -> Option<Invoice> {
    let (dice, mut record) = (&connection.dice, connection.record.lock());
    let unsure: Vec<Invoice> = record.outbox.iter().copied().collect();
    if connection.phase != Phase::Busy {
        return (!unsure.is_empty()).then(|| *dice.pick(&unsure));
    }
    let recent = &record.written[record.written.len().saturating_sub(5)..];
    Some(match dice.below(100) {
        0..20 if !unsure.is_empty() => *dice.pick(&unsure),
        20..30 if !recent.is_empty() => dice.pick(&record.written).0,
        30..34 if !recent.is_empty() => Invoice {
            version: 1,
            ..dice.pick(if dice.percent(50) { recent } else { &record.written }).0
        },
        _ => record.write_invoice((!dice.percent(2)).then(|| dice.below(CUSTOMERS))),
    })
}

fn send(connection: &Connection, invoices: Vec<Invoice>, publisher: Option<&mut Publisher>) -> Option<Sent> {
    let Connection {
        setup, broker, dice, ..
    } = connection;
    let mut given = invoices.first()?.given_keys(setup);
    let published_at = LogTime::new(broker.environment().clock.wall().as_nanos());
    let message = |invoice: &Invoice| {
        let mut message = NewMessage::new(invoice.body(setup), published_at);
        if connection.phase == Phase::Busy && dice.percent(3) {
            message.defer_ms = u32::try_from(dice.below(1000)).expect("it is small");
        }
        message
    };
    let messages = invoices.iter().map(message).collect();
    let mut record = connection.record.lock();
    let (place, sent) = (record.publishes.len(), record.next_moment());
    trace::line(format_args!("invoices/{place} is sent: {invoices:?}"));
    record.outbox.extend(&invoices);
    // A retry has other headers, as it has a new trace id.
    if place % 3 != 0 {
        given.headers = Headers::new([(&b"publish"[..], place.to_string().as_bytes())]).expect("they are valid");
    }
    let headers = given.headers.clone();
    let answer = None;
    record.publishes.push(Publish {
        invoices,
        headers,
        sent,
        answer,
    });
    Some(Sent(
        place,
        broker.publish_with_keys(&topic(), given, messages, None, publisher),
    ))
}

async fn await_answer(connection: &Connection, Sent(place, ticket): Sent) -> Result<Receipt, PublishError> {
    let answer = ticket.receipt().await.map_err(|error| error.cause().clone());
    trace::line(format_args!("invoices/{place} is answered: {answer:?}"));
    if answer.as_ref().is_err_and(|error| !error.is_of_message()) {
        return answer;
    }
    let record = &mut *connection.record.lock();
    record.publishes[place].answer = Some((record.next_moment(), answer.clone()));
    let invoices = &record.publishes[place].invoices;
    if answer.is_ok() || invoices.len() == 1 {
        record.outbox.retain(|unsure| !invoices.contains(unsure));
    }
    answer
}
