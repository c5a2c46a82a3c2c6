//! Keys of a service under `deploy`.

use super::KeySupport::{Harmless, Honoured, Warned};
use super::KeyTable;

pub(super) const DEPLOY: KeyTable = &[
    ("mode", Honoured),
    ("replicas", Honoured),
    (
        "labels",
        Warned(
            "only `{{.Service.Labels.NAME}}` and Traefik rules use them; to label containers, use the service's `labels`",
        ),
    ),
    ("endpoint_mode", Honoured),
    ("placement", Honoured),
    ("resources", Honoured),
    ("restart_policy", Honoured),
    ("rollback_config", Honoured),
    ("update_config", Honoured),
];

pub(super) const UPDATE: KeyTable = &[
    ("order", Honoured),
    ("monitor", Honoured),
    ("parallelism", Honoured),
    ("delay", Honoured),
    ("failure_action", Honoured),
    ("max_failure_ratio", Honoured),
];

pub(super) const ROLLBACK: KeyTable = UPDATE;

pub(super) const RESOURCES: KeyTable = &[("limits", Honoured), ("reservations", Honoured)];

pub(super) const LIMITS: KeyTable = &[("cpus", Honoured), ("memory", Honoured), ("pids", Honoured)];

pub(super) const RESERVATIONS: KeyTable = &[
    ("cpus", Honoured),
    ("memory", Honoured),
    ("generic_resources", Warned(NO_GENERIC_RESOURCES)),
    ("devices", Honoured),
];

const NO_GENERIC_RESOURCES: &str = "the cluster does not track generic resources; label the nodes that have them, and add a placement constraint";

pub(super) const GENERIC: KeyTable = &[("discrete_resource_spec", Harmless(NO_GENERIC_RESOURCES))];

pub(super) const DISCRETE: KeyTable =
    &[("kind", Harmless(NO_GENERIC_RESOURCES)), ("value", Harmless(NO_GENERIC_RESOURCES))];

pub(super) const PLACEMENT: KeyTable =
    &[("constraints", Honoured), ("preferences", Honoured), ("max_replicas_per_node", Honoured)];

pub(super) const PREFERENCE: KeyTable = &[("spread", Honoured)];

pub(super) const RESTART: KeyTable = &[
    ("condition", Honoured),
    ("delay", Honoured),
    ("max_attempts", Honoured),
    ("window", Honoured),
];
