//! `nsquorum pub`.

use std::collections::VecDeque;
use std::io::{BufRead as _, IsTerminal as _, Read};
use std::time::Duration;

use anyhow::{Context as _, anyhow};
use clap::Args;
use nsquorum_api::{DUPLICATE_HEADER, ErrorCode, MESSAGE_ID_HEADER};
use nsquorum_client::{ClientError, Producer, PublishAck};
use nsquorum_http::Method;
use nsquorum_protocol::TopicName;
use tokio::sync::mpsc;

use crate::cli::parse_duration;
use crate::commands::reaching::{NodeArgs, Refusal, Repeat, Unreached, in_query, with_advice};
use crate::commands::reading::announce_creation;
use crate::complaint::complain;

/// Lines that are read ahead, and as many that await their answer.
const LINES_AHEAD_MAX: usize = 256;

/// Go's durations have no days, and those of `max_defer` do.
fn parse_delay(text: &str) -> Result<Duration, String> {
    parse_duration(text).or_else(|why| nsquorum_protocol::parse_span(text).ok_or(why))
}

/// Flags of `pub`.
#[derive(Debug, Args)]
pub(crate) struct PubArgs {
    /// The topic; created if absent.
    topic: TopicName,
    /// The message. `-` or nothing: all of standard input, byte for byte.
    body: Option<String>,
    /// Leave out the LF or CRLF at the end of standard input, which `echo` puts there.
    #[arg(long)]
    trim_newline: bool,
    /// Publish each line of standard input that is not empty, without its LF or CRLF.
    #[arg(long, conflicts_with_all = ["body", "key", "order_key"])]
    lines: bool,
    /// The dedup key, for a topic with dedup_key=given. The message goes over HTTP.
    #[arg(long)]
    key: Option<String>,
    /// The order key, for a topic with order_key=given. The message goes over HTTP.
    #[arg(long, value_name = "KEY")]
    order_key: Option<String>,
    /// Deliver it only after this time.
    #[arg(long, value_name = "DURATION", value_parser = parse_delay)]
    defer: Option<Duration>,
    #[command(flatten)]
    nodes: NodeArgs,
}

impl PubArgs {
    fn defer_ms(&self) -> Option<u64> {
        self.defer
            .map(|time| u64::try_from(time.as_millis()).unwrap_or(u64::MAX))
    }

    fn message(&self) -> anyhow::Result<Vec<u8>> {
        match self.body.as_deref() {
            Some(text) if text != "-" => Ok(text.as_bytes().to_vec()),
            _ => {
                let input = std::io::stdin();
                if input.is_terminal() {
                    complain("type the message; Ctrl-D in an empty line ends it");
                }
                read(input.lock(), self.trim_newline)
            }
        }
    }

    async fn send(&self, producer: &Producer, body: &[u8]) -> Result<PublishAck, ClientError> {
        match self.defer_ms() {
            Some(delay_ms) => producer.dpub_async(&self.topic, delay_ms, body).await,
            None => producer.publish_async(&self.topic, body).await,
        }
    }
}

/// Returns when all messages are safe.
pub(crate) async fn run(args: PubArgs) -> anyhow::Result<()> {
    let failed = || format!("cannot publish to {}", args.topic);
    let topic = announce_creation(&args.nodes.http()?, &args.topic).await;
    let has_rule = topic.is_some_and(|topic| topic.settings.get("dedup_key").is_some_and(Option::is_some));
    let has_keys = args.key.is_some() || args.order_key.is_some();
    let body = (!args.lines).then(|| args.message()).transpose()?;
    // Only HTTP tells whether a message was a duplicate.
    if let Some(body) = body
        .as_ref()
        .filter(|_| has_keys || has_rule && !args.nodes.names_tcp())
    {
        match over_http(&args, body).await {
            Err(error) if !has_keys && tcp_may_work(&error) => {}
            published => return published.with_context(failed),
        }
    }
    let producer = args.nodes.tcp().await?.connect().await?.into_producer();
    let published = match body {
        Some(body) => {
            let stored = async { args.send(&producer, &body).await?.await };
            stored.await.map_err(|error| anyhow!(with_advice(&error)))
        }
        None => lines(&args, &producer).await,
    };
    published.with_context(failed)?;
    producer.close().await.context("the connection did not end cleanly")
}

/// HTTP is unreachable, or its guards or a proxy have refused. For nsqd's refusals, only TCP names the limit.
fn tcp_may_work(error: &anyhow::Error) -> bool {
    error.is::<Unreached>()
        || error
            .downcast_ref()
            .is_some_and(|refusal: &Refusal| refusal.code == ErrorCode::Other && refusal.status.is_client_error())
}

async fn over_http(args: &PubArgs, body: &[u8]) -> anyhow::Result<()> {
    let nodes = args.nodes.http()?;
    anyhow::ensure!(!nodes.addresses.is_empty(), "a key needs --server");
    let mut path = format!("/pub?topic={}", in_query(args.topic.as_str()));
    path.extend(args.key.iter().map(|key| format!("&dedup_key={}", in_query(key))));
    path.extend(args.order_key.iter().map(|key| format!("&order_key={}", in_query(key))));
    path.extend(args.defer_ms().map(|delay_ms| format!("&defer={delay_ms}")));
    // A stock nsqd ignores keys, and would store the message twice.
    let (_, answer) = nodes
        .ask(Method::POST, &path, body.to_vec().into(), Repeat::Never)
        .await?;
    let header = |name| answer.headers.get(name).and_then(|value| value.to_str().ok());
    if let (Some("true"), Some(id)) = (header(DUPLICATE_HEADER), header(MESSAGE_ID_HEADER)) {
        complain(&format!("duplicate of {id}; nothing stored"));
    }
    Ok(())
}

/// Publishes the lines as they come, in their order.
async fn lines(args: &PubArgs, producer: &Producer) -> anyhow::Result<()> {
    let (read, mut lines) = mpsc::channel(LINES_AHEAD_MAX);
    // Not a task of the runtime, whose end would wait for the next line.
    std::thread::spawn(move || {
        std::io::stdin()
            .lock()
            .split(b'\n')
            .try_for_each(|line| read.blocking_send(line))
    });
    let (mut awaited, mut stored, mut has_more) = (VecDeque::<PublishAck>::new(), 0_u64, true);
    while has_more || !awaited.is_empty() {
        let has_room = has_more && awaited.len() < LINES_AHEAD_MAX;
        let step = tokio::select! {
            biased;
            Some(answer) = async { Some(awaited.front_mut()?.await) } => {
                awaited.pop_front();
                answer.map(|()| stored += 1)
            }
            line = lines.recv(), if has_room => {
                has_more = line.is_some();
                let line = line.transpose().context("cannot read standard input")?.unwrap_or_default();
                match line.strip_suffix(b"\r").unwrap_or(&line) {
                    [] => Ok(()),
                    body => args.send(producer, body).await.map(|answer| awaited.push_back(answer)),
                }
            }
        };
        let failed = |error| {
            anyhow!(
                "{} (the first {stored} are stored; later ones may be)",
                with_advice(&error)
            )
        };
        step.map_err(failed)?;
    }
    Ok(())
}

fn read(mut input: impl Read, trim_newline: bool) -> anyhow::Result<Vec<u8>> {
    let mut body = Vec::new();
    input.read_to_end(&mut body).context("cannot read standard input")?;
    if trim_newline && body.pop_if(|last| *last == b'\n').is_some() {
        body.pop_if(|last| *last == b'\r');
    }
    Ok(body)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn standard_input_is_the_message_byte_for_byte_unless_asked_otherwise() {
        assert_eq!(read(&b"hi\n"[..], false).unwrap(), b"hi\n");
        assert_eq!(read(&b"hi\n"[..], true).unwrap(), b"hi");
        assert_eq!(read(&b"one\n\n"[..], true).unwrap(), b"one\n");
        assert_eq!(read(&b"hi\r\n"[..], true).unwrap(), b"hi");
        assert_eq!(read(&b"hi\r"[..], true).unwrap(), b"hi\r");
        assert_eq!(read(&b"hi"[..], true).unwrap(), b"hi");
    }
}
