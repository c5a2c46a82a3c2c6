//! The HTTP proxy: all services with HTTP rules share one port for HTTP and one for HTTPS on every node.
//!
//! Path of a request: `listeners` accepts the client, `connection` speaks HTTP/1 or HTTP/2 with it, `request`
//! finds the route ([`Router`]), and `forward` sends the request to a replica over a new connection or one from
//! `pool`. `websocket` forwards upgraded connections. `request_target` and `headers` validate requests, and
//! `client_activity` ends connections of clients that are too slow. `challenges` answers an ACME issuer.
//!
//! Each message is parsed and written anew, never copied as received, so no message that two servers could
//! interpret differently reaches a replica.

mod body;
mod challenges;
mod client_activity;
mod connection;
mod counters;
mod forward;
mod headers;
mod listeners;
mod pool;
mod request;
mod request_target;
mod router;
mod routes;
mod websocket;

pub(crate) use challenges::Challenges;
pub(crate) use listeners::{HttpListeners, accept_client};
pub(crate) use pool::ConnectionPool;
#[cfg(any(test, feature = "exercise"))]
pub(crate) use request_target::normalize_path;
pub use router::Router;
pub(crate) use routes::HttpRoutes;
