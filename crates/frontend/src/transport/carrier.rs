//! What lies under the compression.

use nsquorum_http::Socket;
use tokio_rustls::server::TlsStream;
use tokio_util::either::Either;

use super::rewound::Rewound;

/// A socket on the left, or TLS on it on the right.
pub(crate) type Carrier = Either<Socket, Box<TlsStream<Rewound>>>;
