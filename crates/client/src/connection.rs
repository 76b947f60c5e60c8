//! Connecting and the handshake: TCP, the magic, IDENTIFY, TLS, AUTH.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use nsquorum_protocol::{ChannelName, Frame, FrameDecoder, TopicName, encode};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio_rustls::rustls::ClientConfig;

use crate::consumer::Consumer;
use crate::driver::Driver;
use crate::error::{ClientError, ServerError};
use crate::identify::{IdentifyOptions, ServerSettings};
use crate::producer::Producer;
use crate::shared::{Handle, Shared};
use crate::transport::{Credentials, Stream, encrypt};

/// An identified connection that has not yet become a [`Producer`] or a [`Consumer`].
///
/// It has no task yet, so it answers no heartbeats: turn it into one of the two soon.
#[derive(Debug)]
pub struct Connection {
    stream: Stream,
    decoder: FrameDecoder,
    incoming: BytesMut,
    options: IdentifyOptions,
    settings: ServerSettings,
}

impl Connection {
    /// Resolves `host:port`, then connects and identifies within `options.connect_timeout`.
    ///
    /// # Errors
    /// [`ClientError::Connect`], [`ClientError::HandshakeTimeout`], [`ClientError::Handshake`], or
    /// [`ClientError::Server`] if the server refuses an option.
    pub async fn connect(address: &str, options: IdentifyOptions) -> Result<Self, ClientError> {
        Self::connect_with(address, options, &Credentials::default()).await
    }

    /// The same with TLS or AUTH.
    ///
    /// # Errors
    /// Also [`ClientError::Tls`], and [`ClientError::Server`] if the secret is refused.
    pub async fn connect_with(
        address: &str,
        options: IdentifyOptions,
        credentials: &Credentials,
    ) -> Result<Self, ClientError> {
        let after = options.connect_timeout;
        let connect_error = |source| ClientError::Connect {
            address: address.to_owned(),
            source: Arc::new(source),
        };
        let addresses = nsquorum_dial::resolve(address).await.map_err(connect_error)?;
        let connecting = async {
            let (stream, _) = nsquorum_dial::connect_any(&addresses, Duration::MAX)
                .await
                .map_err(connect_error)?;
            // Every wait of this protocol is for a small frame: Nagle's delay would add to each.
            stream.set_nodelay(true).map_err(connect_error)?;
            Self::handshake(stream, address, options, credentials).await
        };
        match tokio::time::timeout(after, Box::pin(connecting)).await {
            Ok(connected) => connected,
            Err(_) => Err(ClientError::HandshakeTimeout {
                address: address.to_owned(),
                after,
            }),
        }
    }

    async fn handshake(
        stream: TcpStream,
        address: &str,
        options: IdentifyOptions,
        credentials: &Credentials,
    ) -> Result<Self, ClientError> {
        let peer = stream.peer_addr()?.ip();
        let is_here = peer.is_loopback() || peer == stream.local_addr()?.ip();
        let mut outgoing = BytesMut::from(&encode::MAGIC_V2[..]);
        encode::identify(&mut outgoing, &options.body(credentials.tls.is_some()));
        let mut connection = Self {
            stream: Box::new(stream),
            decoder: FrameDecoder::new(options.frame_bytes_max as usize),
            incoming: BytesMut::new(),
            options,
            settings: ServerSettings::default(),
        };
        connection.settings = ServerSettings::parse(&connection.exchange(&outgoing).await?)?;
        if let Some(config) = &credentials.tls {
            connection = connection.upgrade(address, Arc::clone(config)).await?;
        }
        if let Some(secret) = credentials
            .secret
            .as_ref()
            .filter(|_| connection.settings.auth_required)
        {
            if credentials.tls.is_none() && !credentials.allows_clear_text && !is_here {
                return Err(ClientError::ClearSecret);
            }
            outgoing.clear();
            encode::auth(&mut outgoing, secret.as_bytes());
            connection.exchange(&outgoing).await?;
        }
        Ok(connection)
    }

    async fn upgrade(mut self, address: &str, config: Arc<ClientConfig>) -> Result<Self, ClientError> {
        let failed = |error: io::Error| ClientError::Tls(Arc::new(error));
        // Bytes that came in the clear must not pass for the first ones of TLS.
        if !self.settings.tls_v1 || !self.incoming.is_empty() {
            return Err(failed(io::Error::other("the server does not offer it")));
        }
        self.stream = encrypt(self.stream, address, config).await.map_err(failed)?;
        // The server says OK once more. In TLS 1.3 its refusal of a certificate comes here.
        match self.exchange(&[]).await {
            Err(ClientError::Io(error)) => Err(ClientError::Tls(error)),
            answer => answer.map(|_| self),
        }
    }

    /// Sends the bytes, and reads one answer.
    async fn exchange(&mut self, outgoing: &[u8]) -> Result<Bytes, ClientError> {
        self.stream.write_all(outgoing).await?;
        self.stream.flush().await?;
        loop {
            let frame = self.decoder.decode(&mut self.incoming);
            match frame.map_err(|error| ClientError::Handshake(error.to_string()))? {
                Some(Frame::Response(payload)) => return Ok(payload),
                Some(Frame::Error(payload)) => return Err(ClientError::Server(ServerError::new(&payload))),
                Some(Frame::Message { .. }) => {
                    return Err(ClientError::Handshake("a message instead of an answer".to_owned()));
                }
                None => {
                    if self.stream.read_buf(&mut self.incoming).await? == 0 {
                        return Err(ClientError::ClosedByServer);
                    }
                }
            }
        }
    }

    /// What the server answered to IDENTIFY.
    #[must_use]
    pub fn settings(&self) -> &ServerSettings {
        &self.settings
    }

    /// Starts the connection's task and returns the publishing side. Needs a tokio runtime.
    #[must_use]
    pub fn into_producer(self) -> Producer {
        let (handle, _) = self.start();
        Producer::new(handle)
    }

    /// Subscribes and then sends RDY `ready`, the most messages that may be in flight here: a ceiling, not a credit, so
    /// there is nothing to renew. It is lowered to the server's `max_rdy_count`.
    ///
    /// # Errors
    /// [`ClientError::Server`] if SUB is refused, or the end of the connection.
    pub async fn subscribe(
        self,
        topic: &TopicName,
        channel: &ChannelName,
        ready: u32,
    ) -> Result<Consumer, ClientError> {
        let (handle, settings) = self.start();
        let mut consumer = Consumer::new(handle, settings);
        consumer.subscribe(topic, channel).await?;
        consumer.set_rdy(ready)?;
        Ok(consumer)
    }

    fn start(self) -> (Handle, ServerSettings) {
        let Self {
            stream,
            decoder,
            incoming,
            options,
            settings,
        } = self;
        let shared = Arc::new(Shared::new(options.in_flight_max, options.in_flight_bytes_max));
        let driver = Driver::new(
            Arc::clone(&shared),
            stream,
            decoder,
            incoming,
            options.heartbeat.interval(),
        );
        tokio::spawn(driver);
        (Handle(shared), settings)
    }
}
