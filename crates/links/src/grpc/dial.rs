//! One attempt at a link: two connections, one per class, and their handshakes.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;

use hyper_util::rt::TokioIo;
use nsquorum_ids::NodeId;
use parking_lot::Mutex;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_util::sync::{CancellationToken, DropGuard};
use tonic::Streaming;
use tonic::transport::{Endpoint, Uri};
use tracing::debug;

use super::answer::is_local;
use super::core::{Core, LinkPermit, Name};
use super::pipe::{Outgoing, Step};
use super::socket::Severable;
use super::tls;
use super::wire::{
    Answered, Dialled, Enter, Hello, Introduction, answered, class_to_wire, dialled, identity_from_wire,
    peer_client::PeerClient, rejection_from_wire,
};
use super::{HTTP_FRAME_BYTES, HTTP_WINDOW_BYTES, MESSAGE_BYTES_MAX};
use crate::{Class, Evidence, LinkEpoch, PeerIdentity, ProtocolVersions, Rejection};

/// One class of a link that was accepted.
pub(super) struct Stream {
    pub(super) answers: Streaming<Answered>,
    pub(super) steps: mpsc::Sender<Step>,
}

/// A link that was accepted, with nothing sent yet.
pub(super) struct Established {
    pub(super) peer: PeerIdentity,
    pub(super) epoch: LinkEpoch,
    /// Of the protocol.
    pub(super) version: u32,
    pub(super) control: Stream,
    pub(super) bulk: Stream,
    pub(super) name: Name,
    /// To be kept for as long as the link stands.
    pub(super) permit: LinkPermit,
    /// Ends both connections when dropped.
    pub(super) sever: DropGuard,
}

/// An attempt that is being made.
struct Attempt {
    core: Arc<Core>,
    name: Name,
    /// Who must answer.
    expected: Option<NodeId>,
    epoch: LinkEpoch,
    sever: CancellationToken,
    /// From the first handshake on.
    permit: Option<LinkPermit>,
}

/// Makes a link to whoever answers at the address, who must be `expected` if that is given.
pub(super) async fn dial(core: &Arc<Core>, address: &str, expected: Option<NodeId>) -> Result<Established, Evidence> {
    let mut addresses = nsquorum_dial::resolve_or_last(address).await.map_err(|error| {
        debug!(address, "address not resolved: {error}");
        Evidence::Unreachable
    })?;
    addresses.retain(|address| core.options.secret.is_some() || is_local(address.ip()));
    if addresses.is_empty() {
        return Err(Evidence::Rejected(Rejection::SecretRequired));
    }
    // An address of the name may lead to this node, to another node or to another program. What was heard there says
    // more than a failure to connect to the remaining addresses.
    let mut heard = None;
    loop {
        let (socket, at) = connect_tcp(core, &addresses)
            .await
            .map_err(|evidence| heard.unwrap_or(evidence))?;
        match link(core, socket, at, expected).await {
            Ok(link) => return Ok(link),
            Err(evidence @ Evidence::Rejected(Rejection::SecondAddress)) => return Err(evidence),
            Err(evidence) => {
                heard = heard
                    .filter(|first| *first != Evidence::Rejected(Rejection::Myself))
                    .or(Some(evidence))
            }
        }
        addresses.retain(|address| *address != at);
    }
}

/// Both connections of a link go to one address; `socket` is the first.
async fn link(
    core: &Arc<Core>,
    socket: TcpStream,
    address: SocketAddr,
    expected: Option<NodeId>,
) -> Result<Established, Evidence> {
    let sever = CancellationToken::new();
    let guard = sever.clone().drop_guard();
    let mut attempt = Attempt {
        core: Arc::clone(core),
        name: core.name(),
        expected,
        epoch: core.next_epoch(),
        sever,
        permit: None,
    };
    let (peer, version, control) = attempt.enter(socket, address, Class::Control).await?;
    let (socket, _) = connect_tcp(core, &[address]).await?;
    let (same, same_version, bulk) = attempt.enter(socket, address, Class::Bulk).await?;
    if (same, same_version) != (peer, version) {
        // It was restarted in between.
        return Err(Evidence::Reset);
    }
    Ok(Established {
        peer,
        epoch: attempt.epoch,
        version,
        control,
        bulk,
        name: attempt.name,
        permit: attempt
            .permit
            .expect("a handshake that succeeded has a permit for its node"),
        sever: guard,
    })
}

impl Attempt {
    async fn enter(
        &mut self,
        socket: TcpStream,
        address: SocketAddr,
        class: Class,
    ) -> Result<(PeerIdentity, u32, Stream), Evidence> {
        let handshake_timeout = self.core.options.handshake_timeout;
        let shaken = async {
            let stream = self.core.tls.dial(socket).await;
            let stream = stream.map_err(|error| {
                debug!(%address, "no encryption: {error}");
                tls::evidence(&error)
            })?;
            self.shake(Severable::new(stream, self.sever.clone()), class).await
        };
        timeout(handshake_timeout, shaken)
            .await
            .unwrap_or(Err(Evidence::TimedOut))
    }

    async fn shake(&mut self, socket: Severable, class: Class) -> Result<(PeerIdentity, u32, Stream), Evidence> {
        let core = Arc::clone(&self.core);
        let own = self.name.identity;
        let (steps, handshake) = mpsc::channel(4);
        let say = async |say| {
            let step = Step::Say(Dialled { say: Some(say) });
            steps.send(step).await.map_err(|_| Evidence::Reset)
        };
        if !core.options.incarnations.begin().await {
            return Err(Evidence::Reset);
        }
        let versions = core.options.versions;
        let lineage = self
            .expected
            .and(core.serving_lineage.get())
            .and_then(|lineage| lineage());
        say(dialled::Say::Hello(Hello {
            lowest_version: versions.lowest,
            highest_version: versions.highest,
            identity: Some(own.into()),
            epoch: self.epoch.get(),
            class: class_to_wire(class),
            serving_lineage: lineage.map(|id| id.as_bytes().to_vec().into()).unwrap_or_default(),
            member_address: self
                .expected
                .and(own.cluster)
                .map(|_| core.options.own_address.clone())
                .unwrap_or_default(),
            lane_credit_bytes: core.options.limits.class(class).lane_credit_bytes,
        }))
        .await?;
        let outgoing = Outgoing::new(handshake, core.keep_alive());
        let mut answers = open(socket, outgoing).await?;
        let answered::Say::Introduction(introduction) = next(&mut answers).await? else {
            return Err(Evidence::Garbled);
        };
        let (peer, version) = read_introduction(versions, &introduction)?;
        self.recognise(peer)?;
        say(dialled::Say::Enter(Enter {})).await?;
        let answered::Say::Verdict(verdict) = next(&mut answers).await? else {
            return Err(Evidence::Garbled);
        };
        let rejection = rejection_from_wire(verdict.rejection).map_err(|_| Evidence::Garbled)?;
        if let Some(rejection) = rejection {
            match rejection {
                // A process with this node's own name may run on either of two copies.
                Rejection::OldIncarnation if peer.node != own.node => core.outdate(peer),
                Rejection::Removed => core.note_removed_by(peer),
                _ => {}
            }
            return Err(Evidence::Rejected(rejection));
        }
        core.admit(own, peer).await.map_err(Evidence::Rejected)?;
        Ok((peer, version, Stream { answers, steps }))
    }

    /// Whether this is the node to link with. Before the peer takes this connection for the better one and drops the
    /// link that works.
    fn recognise(&mut self, peer: PeerIdentity) -> Result<(), Evidence> {
        // Both ends refuse another cluster. The peer has to get that far, because it may have lost its disk and founded
        // that cluster by mistake, and learns in this way that it is sought.
        if peer.is_foreign_to(self.name.identity) {
            return Ok(());
        }
        let is_other = self.expected.is_some_and(|expected| expected != peer.node);
        if is_other && peer.node != self.name.identity.node {
            return Err(Evidence::Rejected(Rejection::OtherNode));
        }
        match &self.permit {
            // The other class has it already. Somebody else there now: it was restarted in between.
            Some(permit) if permit.node() == peer.node => Ok(()),
            Some(_) => Err(Evidence::Reset),
            None => {
                let permit = LinkPermit::new(&self.core, peer.node).map_err(Evidence::Rejected)?;
                self.permit = Some(permit);
                Ok(())
            }
        }
    }
}

async fn connect_tcp(core: &Core, addresses: &[SocketAddr]) -> Result<(TcpStream, SocketAddr), Evidence> {
    let connected = nsquorum_dial::connect_any(addresses, core.options.connect_timeout).await;
    connected.map_err(|error| match error.kind() {
        io::ErrorKind::ConnectionRefused => Evidence::Refused,
        io::ErrorKind::ConnectionReset | io::ErrorKind::ConnectionAborted => Evidence::Reset,
        io::ErrorKind::TimedOut => Evidence::TimedOut,
        _ => Evidence::Unreachable,
    })
}

async fn next(answers: &mut Streaming<Answered>) -> Result<answered::Say, Evidence> {
    match answers.message().await {
        Ok(Some(Answered { say: Some(say) })) => Ok(say),
        Ok(Some(Answered { say: None })) => Err(Evidence::Garbled),
        Ok(None) => Err(Evidence::Closed),
        Err(_) => Err(Evidence::Reset),
    }
}

/// Who answers, and the version that it chose.
fn read_introduction(own: ProtocolVersions, introduction: &Introduction) -> Result<(PeerIdentity, u32), Evidence> {
    if introduction.version == 0 {
        let peer = ProtocolVersions {
            lowest: introduction.lowest_version,
            highest: introduction.highest_version,
        };
        return Err(Evidence::Rejected(Rejection::Version { own, peer }));
    }
    if !own.contain(introduction.version) {
        return Err(Evidence::Garbled);
    }
    let peer = identity_from_wire(introduction.identity.as_ref()).map_err(|_| Evidence::Garbled)?;
    Ok((peer, introduction.version))
}

/// Opens the stream over a socket that is connected. Once only: a broken connection is a new link, never a reconnect
/// behind its back.
async fn open(socket: Severable, outgoing: Outgoing) -> Result<Streaming<Answered>, Evidence> {
    let socket = Arc::new(Mutex::new(Some(TokioIo::new(socket))));
    let connector = tower::service_fn(move |_: Uri| {
        let socket = socket.lock().take();
        std::future::ready(socket.ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected)))
    });
    let channel = Endpoint::from_static("http://peer")
        .initial_stream_window_size(HTTP_WINDOW_BYTES)
        .initial_connection_window_size(HTTP_WINDOW_BYTES)
        .max_frame_size(HTTP_FRAME_BYTES)
        .connect_with_connector(connector)
        .await
        .map_err(|_| Evidence::Reset)?;
    let mut client = PeerClient::new(channel)
        .max_decoding_message_size(MESSAGE_BYTES_MAX)
        .max_encoding_message_size(MESSAGE_BYTES_MAX);
    let response = client.link(outgoing).await.map_err(|_| Evidence::Reset)?;
    Ok(response.into_inner())
}
