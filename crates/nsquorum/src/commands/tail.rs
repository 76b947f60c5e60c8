//! `nsquorum tail`.

use std::convert::Infallible;
use std::io::{ErrorKind, IsTerminal as _, Write};
use std::time::Duration;

use anyhow::Context as _;
use clap::Args;
use nsquorum_api::{Id, Message, Peek, Read, Timestamp, TopicSettings};
use nsquorum_client::{ClientError, Consumer, Event};
use nsquorum_environment::Environment;
use nsquorum_node::process::complaint::complain;
use nsquorum_protocol::{ChannelName, LOOKING_CHANNEL_PREFIX, TopicName};

use super::listing::next_page;
use super::output::json_line;
use super::peek::whole_body;
use super::reading::{announce_creation, ask};
use crate::commands::reaching::{NodeArgs, Nodes, TcpNodes, Unreached, parse};

/// Messages of an ephemeral channel that may be on their way at once.
const READY: u32 = 100;
/// A node that cannot reach the topic's leader answers SUB when it can; another may be able to at once.
const SUBSCRIBE_TIMEOUT: Duration = Duration::from_secs(10);
/// After a lost connection the command goes on at any node that answers within this time.
const WITHOUT_NODE_MAX: Duration = Duration::from_secs(60);
/// After SIGINT, for the messages that are under way.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
const HINT_AFTER: Duration = Duration::from_secs(2);
/// Between two rounds over all nodes.
const RETRY_INTERVAL: Duration = Duration::from_millis(250);

/// Flags of `tail`.
#[derive(Debug, Args)]
pub(crate) struct TailArgs {
    /// The topic; created if absent.
    topic: TopicName,
    /// The channel for --requeue, or for --consume, which creates it. Without one, tail takes nothing away: it shows
    /// the messages published from now on, or peeks while the topic has no channel.
    #[arg(value_name = "CHANNEL", group = "any_channel")]
    second_argument: Option<ChannelName>,
    /// The channel, named with a flag instead of the second argument.
    #[arg(long, group = "any_channel")]
    channel: Option<ChannelName>,
    /// End after so many messages.
    #[arg(long, short = 'n', value_name = "COUNT")]
    count: Option<u64>,
    /// Finish each message, as a consumer does. The channel's other consumers never get it.
    #[arg(long, requires = "any_channel")]
    consume: bool,
    /// Requeue each message, as a failing consumer does. That uses up one of its attempts.
    #[arg(long, requires_all = ["any_channel", "count"], conflicts_with = "consume")]
    requeue: bool,
    /// Print each message as a JSON object on a line, as `peek --json` does. Its body is in base64.
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    nodes: NodeArgs,
}

impl TailArgs {
    /// What is wrong with flags that name a channel, and do not say what becomes of its messages.
    pub(crate) fn mistake(&self) -> Option<String> {
        let channel = self.channel.as_ref().or(self.second_argument.as_ref())?;
        let topic = &self.topic;
        (!self.consume && !self.requeue).then(|| {
            format!(
                "tail would take messages away from the consumers of {channel}. Add --consume for that, or look at \
                 them with `nsquorum peek {topic} {channel}`"
            )
        })
    }
}

/// Prints each message as one line: its bytes and a newline. Goes on at another node when one dies; ends after the
/// count or by SIGINT.
pub(crate) async fn run(mut args: TailArgs) -> anyhow::Result<()> {
    args.channel = args.channel.or(args.second_argument.take());
    let http = args.nodes.http()?;
    let known = announce_creation(&http, &args.topic).await;
    // A new channel would take the messages that wait in the topic, and an ephemeral one would then drop them.
    if let Some(channel) = args.channel.as_ref().filter(|_| args.requeue) {
        let name = channel.as_str();
        let is_listed = |topic: &TopicSettings| topic.channels.contains_key(name.strip_suffix(".dead").unwrap_or(name));
        let exists = known.as_ref().map_or(!channel.is_ephemeral(), is_listed);
        anyhow::ensure!(
            exists,
            "{} has no channel {channel}, and only --consume creates one",
            args.topic
        );
    }
    let hint = std::io::stderr().is_terminal().then(|| hint(&args, known));
    let peek_at = match args.channel {
        Some(_) => Nodes::default(),
        None => http,
    };
    let channel = match args.channel {
        Some(channel) => channel,
        None => {
            let number = Environment::system().random.below(1_000_000);
            format!("{LOOKING_CHANNEL_PREFIX}{number:06}#ephemeral")
                .parse()
                .context("the channel's name is not valid")?
        }
    };
    let mut tail = Tail {
        topic: args.topic,
        channel,
        left: args.count.unwrap_or(u64::MAX),
        json: args.json,
        requeues: args.requeue,
        hint,
        nodes: args.nodes.tcp().await?,
        peek_at,
        consumer: None,
    };
    let mut out = std::io::stdout();
    tokio::select! {
        ended = tail.print(&mut out) => ended?,
        interrupted = tokio::signal::ctrl_c() => {
            interrupted.context("cannot wait for SIGINT")?;
            tail.print_received(&mut out).await?;
        }
    }
    match tail.consumer {
        Some(consumer) => consumer.close().await.context("the connection did not end cleanly"),
        None => Ok(()),
    }
}

/// Names the other channels, because a mistyped one is created and stays silent.
fn hint(args: &TailArgs, known: Option<TopicSettings>) -> String {
    let others = Vec::from_iter(known.into_iter().flat_map(|topic| topic.channels.into_keys()));
    let place = match args.channel.as_ref().map(ChannelName::to_string) {
        Some(name) if others.is_empty() || others.contains(&name) => format!("/{name}"),
        Some(name) => format!("/{name} (other channels: {})", others.join(", ")),
        None => String::new(),
    };
    format!("waiting for messages on {}{place}; Ctrl-C stops", args.topic)
}

async fn say_later(hint: &mut Option<String>) -> Infallible {
    if hint.is_some() {
        tokio::time::sleep(HINT_AFTER).await;
        complain(&hint.take().unwrap_or_default());
    }
    std::future::pending().await
}

/// One at a time from a lasting channel: if the output fails, every message that is held loses an attempt.
fn ready(channel: &ChannelName, left: u64) -> u32 {
    let most = if channel.is_ephemeral() { READY } else { 1 };
    u32::try_from(left).unwrap_or(most).min(most)
}

/// Returns whether anybody still reads the output.
fn print_body(body: &[u8], out: &mut impl Write) -> anyhow::Result<bool> {
    let written = out
        .write_all(body)
        .and_then(|()| out.write_all(b"\n"))
        .and_then(|()| out.flush());
    match written {
        Err(error) if error.kind() == ErrorKind::BrokenPipe => Ok(false),
        written => written.map(|()| true).context("cannot write the message"),
    }
}

fn as_json(delivered: &nsquorum_client::Message) -> anyhow::Result<Vec<u8>> {
    let id: Id = delivered.id.to_string().parse()?;
    let message = Message {
        id,
        timestamp: Timestamp(delivered.timestamp_ns.try_into().unwrap_or_default()),
        attempts: Some(delivered.attempts),
        size: delivered.body.len() as u64,
        body: delivered.body.to_vec(),
        ..Message::default()
    };
    Ok(json_line(&message)?.into_bytes())
}

struct Tail {
    topic: TopicName,
    channel: ChannelName,
    /// Messages still to be printed.
    left: u64,
    /// All nodes; the first is the one that `consumer` is connected to.
    nodes: TcpNodes,
    /// None if it does not peek.
    peek_at: Nodes,
    json: bool,
    requeues: bool,
    /// Said once, if no message comes.
    hint: Option<String>,
    consumer: Option<Consumer>,
}

impl Tail {
    /// Returns after the last message that was asked for, or when nobody reads the output any more.
    async fn print(&mut self, out: &mut impl Write) -> anyhow::Result<()> {
        let consumer = match self.subscribe().await {
            Err(refused) if self.may_peek_after(&refused) => {
                match self.has_no_channel().await {
                    Ok(true) => {}
                    Ok(false) => return Err(refused.into()),
                    Err(why) => anyhow::bail!("{refused}; peeking failed too: {why}"),
                }
                if !self.peek_until_channel(out).await? {
                    return Ok(());
                }
                self.subscribe_again().await?
            }
            subscribed => subscribed?,
        };
        self.consumer = Some(consumer);
        while let Some(lost) = self.print_until_lost(out).await? {
            self.consumer = None;
            complain(&format!("lost {}: {lost}", self.nodes.addresses[0]));
            // Its own turn comes last: it may take a while to start again.
            self.nodes.addresses.rotate_left(1);
            let consumer = match self.subscribe().await {
                Ok(consumer) => consumer,
                Err(failed) => {
                    let has_lost_channels = self.may_peek_after(&failed) && self.has_no_channel().await?;
                    if has_lost_channels && !self.peek_until_channel(out).await? {
                        return Ok(());
                    }
                    self.subscribe_again().await?
                }
            };
            self.consumer = Some(consumer);
            complain(&format!("going on at {}", self.nodes.addresses[0]));
        }
        Ok(())
    }

    /// Stops the deliveries, and prints those that are under way.
    async fn print_received(&mut self, out: &mut impl Write) -> anyhow::Result<()> {
        if self.consumer.as_ref().is_some_and(|consumer| consumer.cls().is_ok())
            && let Ok(printed) = tokio::time::timeout(CLOSE_TIMEOUT, self.print_until_lost(out)).await
        {
            printed?;
        }
        Ok(())
    }

    fn may_peek_after(&self, failed: &Unreached) -> bool {
        failed.was_refused && !self.peek_at.addresses.is_empty()
    }

    async fn has_no_channel(&self) -> anyhow::Result<bool> {
        let settings: TopicSettings = parse(&ask(&self.peek_at, &self.topic, Read::Settings).await?)?;
        Ok(settings.channels.is_empty())
    }

    /// Returns whether there is more to print: what a channel has finished cannot be peeked at.
    async fn peek_until_channel(&mut self, out: &mut impl Write) -> anyhow::Result<bool> {
        complain("the topic has no channel: peeking, which consumes nothing");
        let mut wanted = Peek {
            count: self.left,
            ..Peek::default()
        };
        while wanted.count > 0 {
            let messages = next_page(&self.peek_at, &self.topic, &mut wanted, false).await?;
            for message in &messages {
                let body = whole_body(message)?;
                let json = self.json.then(|| json_line(message)).transpose()?;
                if !print_body(json.as_ref().map_or(body, String::as_bytes), out)? {
                    return Ok(false);
                }
            }
            self.left = wanted.count;
            if messages.is_empty() {
                if !self.has_no_channel().await? {
                    complain("the topic has a channel now: going on with the messages published from now on");
                    return Ok(true);
                }
                tokio::time::sleep(RETRY_INTERVAL).await;
            }
        }
        Ok(false)
    }

    /// What ended the connection; `None` if there is nothing left to do.
    async fn print_until_lost(&mut self, out: &mut impl Write) -> anyhow::Result<Option<ClientError>> {
        let consumer = self.consumer.as_mut().expect("somebody has subscribed");
        while self.left > 0 {
            let event = tokio::select! {
                event = consumer.next() => event,
                never = say_later(&mut self.hint) => match never {},
            };
            match event {
                Ok(Some(Event::Message(message))) => {
                    let json = self.json.then(|| as_json(&message)).transpose()?;
                    if !print_body(json.as_deref().unwrap_or(&message.body), out)? {
                        return Ok(None);
                    }
                    self.left -= 1;
                    // Before the FIN makes room: a message that is received and not printed loses an attempt.
                    let ready = ready(&self.channel, self.left);
                    if u64::from(ready) == self.left {
                        drop(consumer.set_rdy(ready));
                    }
                    // On a lost connection the next event says so, and the message comes again.
                    drop(if self.requeues {
                        consumer.req(message.id, 0)
                    } else {
                        consumer.fin(message.id)
                    });
                }
                // It took longer than the message timeout and will come again.
                Ok(Some(Event::Refused(_))) => {}
                Ok(None) => return Ok(None),
                Err(lost) => return Ok(Some(lost)),
            }
        }
        Ok(None)
    }

    /// Subscribes at the first node that lets us, which is the first of the addresses then.
    async fn subscribe(&mut self) -> Result<Consumer, Unreached> {
        let mut unreached = Unreached::default();
        for _ in 0..self.nodes.addresses.len() {
            let address = &self.nodes.addresses[0];
            match tokio::time::timeout(SUBSCRIBE_TIMEOUT, self.subscribe_at(address)).await {
                Ok(Ok(consumer)) => return Ok(consumer),
                Ok(Err(error)) => unreached.note_client(address, &error),
                Err(_) => unreached.add(address, format!("no answer to SUB within {SUBSCRIBE_TIMEOUT:?}")),
            }
            self.nodes.addresses.rotate_left(1);
        }
        Err(unreached)
    }

    async fn subscribe_again(&mut self) -> Result<Consumer, Unreached> {
        let give_up = tokio::time::Instant::now() + WITHOUT_NODE_MAX;
        loop {
            match self.subscribe().await {
                Err(_) if tokio::time::Instant::now() < give_up => tokio::time::sleep(RETRY_INTERVAL).await,
                done => return done,
            }
        }
    }

    async fn subscribe_at(&self, address: &str) -> Result<Consumer, ClientError> {
        let connection = self.nodes.connect_to(address).await?;
        let ready = ready(&self.channel, self.left);
        connection.subscribe(&self.topic, &self.channel, ready).await
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::commands::reaching::Link;
    use nsquorum_client::{Connection, IdentifyOptions};
    use nsquorum_memory_server::MemoryServer;

    /// Output whose first byte is the end of a server.
    struct Deadly {
        victim: Option<MemoryServer>,
        text: Vec<u8>,
    }

    impl Write for Deadly {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            drop(self.victim.take());
            self.text.write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    /// What a reader that has seen enough leaves behind.
    struct Closed;

    impl Write for Closed {
        fn write(&mut self, _: &[u8]) -> std::io::Result<usize> {
            Err(ErrorKind::BrokenPipe.into())
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    async fn server_with(body: &[u8]) -> MemoryServer {
        let server = MemoryServer::start();
        let connection = Connection::connect(server.address(), IdentifyOptions::default()).await;
        let producer = connection.unwrap().into_producer();
        producer.publish(&"greetings".parse().unwrap(), body).await.unwrap();
        producer.close().await.unwrap();
        server
    }

    fn tail(servers: &[&MemoryServer], count: u64) -> Tail {
        let addresses = servers.iter().map(|server| server.address().to_owned()).collect();
        Tail {
            topic: "greetings".parse().unwrap(),
            channel: "me".parse().unwrap(),
            left: count,
            nodes: TcpNodes::at(addresses, &Link::default()).unwrap(),
            json: false,
            requeues: false,
            hint: None,
            consumer: None,
            peek_at: Nodes::default(),
        }
    }

    #[tokio::test]
    async fn when_its_node_dies_it_goes_on_at_another() {
        let (first, second) = (server_with(b"one").await, server_with(b"two").await);
        let mut tail = tail(&[&first, &second], 2);
        let mut out = Deadly {
            victim: Some(first),
            text: Vec::new(),
        };
        tail.print(&mut out).await.unwrap();
        assert_eq!(out.text, b"one\ntwo\n");
        assert_eq!(tail.nodes.addresses[0], second.address());
    }

    #[tokio::test(start_paused = true)]
    async fn the_hint_is_said_only_after_a_silence() {
        let mut hint = Some("waiting".to_owned());
        for (silence, is_said) in [(HINT_AFTER / 2, false), (HINT_AFTER * 2, true)] {
            tokio::time::timeout(silence, say_later(&mut hint)).await.unwrap_err();
            assert_eq!(hint.is_none(), is_said);
        }
    }

    #[tokio::test]
    async fn a_reader_that_has_enough_is_no_error() {
        let server = server_with(b"one").await;
        tail(&[&server], 2).print(&mut Closed).await.unwrap();
    }
}
