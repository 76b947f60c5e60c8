//! A TCP connection to the first of several addresses that accepts it.

use std::io::{self, ErrorKind};
use std::net::SocketAddr;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt as _};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::resolver::resolve;

/// How long an address may be silent before the next one is tried beside it.
const HEAD_START: Duration = Duration::from_millis(250);

/// [`resolve`], then [`connect_any`].
pub async fn connect(address: &str, time_max: Duration) -> io::Result<TcpStream> {
    Ok(connect_any(&resolve(address).await?, time_max).await?.0)
}

/// Tries the addresses in their order, each for `time_max`. Returns the first connection and its address.
pub async fn connect_any(addresses: &[SocketAddr], time_max: Duration) -> io::Result<(TcpStream, SocketAddr)> {
    let mut untried = addresses.iter();
    let mut attempts = FuturesUnordered::new();
    let mut failure = io::Error::new(ErrorKind::NotFound, "the host has no address");
    loop {
        if let Some(address) = untried.next() {
            attempts.push(attempt(*address, time_max));
        }
        match timeout(HEAD_START, attempts.next()).await {
            Ok(Some(Ok(connected))) => return Ok(connected),
            Ok(Some(Err(error))) => failure = std::cmp::max_by_key(failure, error, precedence),
            Ok(None) => return Err(failure),
            Err(_) => {}
        }
    }
}

async fn attempt(address: SocketAddr, time_max: Duration) -> io::Result<(TcpStream, SocketAddr)> {
    Ok((timeout(time_max, TcpStream::connect(address)).await??, address))
}

/// Nodes take a refusal as proof that a process is gone. So a refusal yields to an address at which the process may
/// still live, but not to an address family that this machine lacks.
fn precedence(error: &io::Error) -> u8 {
    match error.kind() {
        ErrorKind::TimedOut
        | ErrorKind::HostUnreachable
        | ErrorKind::ConnectionReset
        | ErrorKind::ConnectionAborted => 2,
        ErrorKind::ConnectionRefused => 1,
        _ => 0,
    }
}

#[cfg(test)]
mod tests {
    use tokio::net::TcpSocket;

    use super::*;

    fn bound() -> (SocketAddr, TcpSocket) {
        let socket = TcpSocket::new_v4().unwrap();
        socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
        (socket.local_addr().unwrap(), socket)
    }

    /// The kernel does not answer at a listener whose queue is full.
    async fn silent() -> (SocketAddr, impl Sized) {
        let (address, socket) = bound();
        let listener = socket.listen(1).unwrap();
        let mut queue = Vec::new();
        while let Ok(stream) = attempt(address, Duration::from_millis(300)).await {
            queue.push(stream);
        }
        (address, (listener, queue))
    }

    #[tokio::test]
    async fn silent_and_refusing_addresses_do_not_hide_one_that_listens() {
        let ((silent, _queue), (refusing, _socket), (open, socket)) = (silent().await, bound(), bound());
        let _listener = socket.listen(1).unwrap();
        let addresses = [silent, refusing, open];
        let connected = timeout(Duration::from_secs(60), connect_any(&addresses, Duration::MAX)).await;
        assert_eq!(connected.unwrap().unwrap().1, open);
    }

    #[tokio::test]
    async fn a_refusal_is_not_reported_while_another_address_is_silent() {
        let ((silent, _queue), (refusing, _socket)) = (silent().await, bound());
        for (addresses, kind) in [
            ([silent, refusing], ErrorKind::TimedOut),
            ([refusing, silent], ErrorKind::TimedOut),
            ([refusing, refusing], ErrorKind::ConnectionRefused),
        ] {
            assert_eq!(connect_any(&addresses, HEAD_START / 2).await.unwrap_err().kind(), kind);
        }
    }
}
