//! The cluster's own keys under `x-cluster`.

use super::KeySupport::Honoured;
use super::KeyTable;

pub(super) const CLUSTER: KeyTable = &[
    ("resolved", Honoured),
    ("schedule", Honoured),
    ("timezone", Honoured),
    ("overlap", Honoured),
    ("deadline", Honoured),
    ("missed", Honoured),
    ("history", Honoured),
    ("on-unknown", Honoured),
    ("http", Honoured),
    ("prefer", Honoured),
    ("scale", Honoured),
    ("proxy_protocol", Honoured),
];

pub(super) const CLUSTER_HTTP: KeyTable =
    &[("host", Honoured), ("path", Honoured), ("port", Honoured), ("tls", Honoured)];

pub(super) const CLUSTER_HTTP_TLS: KeyTable = &[
    ("auto", Honoured),
    ("certificate", Honoured),
    ("key", Honoured),
    ("redirect", Honoured),
    ("hsts", Honoured),
];

pub(super) const CLUSTER_SCALE: KeyTable = &[
    ("min", Honoured),
    ("max", Honoured),
    ("cpu", Honoured),
    ("memory", Honoured),
    ("requests", Honoured),
    ("down_after", Honoured),
];

pub(super) const PRE_START_CLUSTER: KeyTable = &[("on-unknown", Honoured), ("resolved", Honoured)];
