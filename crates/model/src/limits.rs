//! Limits and port numbers that more than one crate needs. Each limit is enforced where the input enters the
//! system.

use std::time::Duration;

/// Highest feature level of this build; see `State::feature_level`.
pub const FEATURE_LEVEL: u32 = 4;
/// Feature level from which on the networks of a project are isolated from each other.
pub const NETWORK_ISOLATION_FEATURE_LEVEL: u32 = 3;
/// Lowest feature level of managers that keep the services which a Compose file lacks.
pub const ORPHANS_FEATURE_LEVEL: u32 = 4;
/// Number of log indexes that a recovery skips. It exceeds the number of entries that the lost managers can
/// have written in the meantime.
pub const RECOVERY_INDEX_GAP: u64 = 1_000_000_000;
/// Nodes in a cluster.
pub const MAX_NODES: usize = 2_000;
/// Projects in a cluster.
pub const MAX_PROJECTS: usize = 500;
/// Services in a project.
pub const MAX_SERVICES_PER_PROJECT: usize = 1_000;
/// Different sets of networks that the services of a project use. Each set takes one subnet per node.
pub const MAX_NETWORK_SETS_PER_PROJECT: usize = 32;
/// One-off containers of a project, ended ones included.
pub const MAX_ONE_OFFS_PER_PROJECT: usize = 100;
/// Scheduled jobs in a cluster. The leader evaluates their calendars every second.
pub const MAX_SCHEDULED_JOBS: usize = 500;
/// Runs of a scheduled job that have not ended.
pub const MAX_ACTIVE_RUNS_PER_JOB: usize = 10;
/// Ended runs that a scheduled job can keep.
pub const MAX_JOB_HISTORY: u32 = 50;
/// Projects with granted privileges.
pub const MAX_PROJECTS_WITH_PRIVILEGES: usize = 1_000;
/// Privileges of a project.
pub const MAX_PRIVILEGES_PER_PROJECT: usize = 256;
/// Length of a privilege's value, in bytes.
pub const MAX_PRIVILEGE_VALUE_BYTES: usize = 255;
/// Replicas of a service.
pub const MAX_REPLICAS_PER_SERVICE: u32 = 100_000;
/// Tasks on a node, not counting ended ones.
pub const MAX_TASKS_PER_NODE: usize = 500;
/// Task statuses in a node's report.
pub const MAX_STATUSES_PER_REPORT: usize = 2_000;
/// Changes in one `Command::Plan`. The planner's next pass continues with the rest.
pub const MAX_CHANGES_PER_PLAN: usize = 1_000;
/// Events kept in the state.
pub const MAX_EVENTS: usize = 2_000;
/// Ended tasks kept per slot, so that their logs remain readable.
pub const MAX_ENDED_TASKS_PER_SLOT: usize = 2;
/// Maximum time for which an ended task is kept.
pub const ENDED_TASK_RETENTION: Duration = Duration::from_secs(24 * 3600);
/// How long a request ID and its outcome are remembered, in cluster time since the request was created. A
/// request may also be created at most this far in the future.
pub const REQUEST_RETENTION: Duration = Duration::from_secs(120);
/// Number of remembered requests at which new ones are refused. None is forgotten before its time.
pub const MAX_REMEMBERED_REQUESTS: usize = 500_000;
/// Length of names of projects, services, volumes, networks and nodes, in bytes (RFC 1035 §2.3.4: a DNS
/// label).
pub const MAX_NAME_BYTES: usize = 63;
/// Labels of a node or service.
pub const MAX_LABELS: usize = 256;
/// Length of a label's key, and of its value, in bytes.
pub const MAX_LABEL_BYTES: usize = 4_096;
/// Size of a Compose file, and of a project's canonical document, in bytes.
pub const MAX_COMPOSE_BYTES: usize = 1024 * 1024;
/// Size of a secret or config, in bytes.
pub const MAX_CONTENT_BYTES: usize = 500 * 1024;
/// Size of a bundle, in bytes: an archive of the files that lie beside a Compose file.
pub const MAX_BUNDLE_BYTES: usize = 128 * 1024 * 1024;
/// Size of all bundles that the managers store outside of the log, in bytes; each version counts once.
pub const MAX_CLUSTER_BUNDLE_BYTES: usize = 512 * 1024 * 1024;
/// Size of the files in a bundle, in bytes.
pub const MAX_BUNDLE_FILE_BYTES: u64 = 100 * 1024 * 1024;
/// Files and folders in a bundle.
pub const MAX_BUNDLE_ENTRIES: usize = 20_000;
/// Size of all secrets, configs and bundles of a project that are stored in the log, in bytes.
pub const MAX_PROJECT_CONTENT_BYTES: usize = 2 * 1024 * 1024;
/// Size of all secrets, configs and bundles that are stored in the log, in bytes; each version counts once.
pub const MAX_CLUSTER_CONTENT_BYTES: usize = 32 * 1024 * 1024;
/// External secrets and configs: those that belong to no project.
pub const MAX_EXTERNAL_CONTENTS: usize = 1_000;
/// Hosts with a certificate from an ACME issuer.
pub const MAX_AUTO_TLS_HOSTS: usize = 1_000;
/// Length of a failure reason that an agent reports, in bytes.
pub const MAX_REASON_BYTES: usize = 512;
/// Bytes kept from the end of a hook's output, to explain its failure.
pub const MAX_HOOK_OUTPUT_BYTES: usize = 1_024;
/// Bytes of that output that the failure reason includes, which leaves room for the text before it.
pub const MAX_HOOK_REASON_BYTES: usize = 400;
/// Lines of that output that the failure reason includes.
pub const MAX_HOOK_REASON_LINES: usize = 5;
/// Hooks of one kind (`pre_start`, `post_start`, `pre_stop`) of a container.
pub const MAX_HOOKS_PER_KIND: usize = 32;
/// Size of a log entry, in bytes.
pub const MAX_LOG_ENTRY_BYTES: usize = 4 * 1024 * 1024;
/// Size of a gRPC message, in bytes.
pub const MAX_MESSAGE_BYTES: usize = 8 * 1024 * 1024;
/// Size of a chunk in which snapshots and images are transferred, in bytes.
pub const CHUNK_BYTES: usize = 1024 * 1024;
/// CPU capacity that a node may report, in thousandths of a core.
pub const MAX_NODE_MILLI_CPUS: u64 = 4_096_000;
/// Memory capacity that a node may report, in bytes.
pub const MAX_NODE_MEMORY: u64 = 64 << 40;
/// Busy ports that a node may report.
pub const MAX_BUSY_PORTS: usize = 1_000;
/// HTTP ports that a node may report: one for HTTP, one for HTTPS.
pub const MAX_HTTP_PORTS: usize = 2;
/// Restarts in place that are counted for a task.
pub const MAX_RESTARTS_IN_PLACE: u32 = 1_000_000;
/// Largest number of voters that users can request.
pub const MAX_VOTERS: u32 = 7;

/// TCP port of the gRPC API (mutual TLS).
pub const CONTROL_PORT: u16 = 7070;
/// TCP port on which edges forward connections to each other (mutual TLS).
pub const EDGE_PORT: u16 = 7071;
/// TCP port of `/metrics`, on the loopback interface by default.
pub const METRICS_PORT: u16 = 7072;
/// UDP port of the encrypted mesh.
pub const MESH_PORT: u16 = 7073;
/// MTU of an encrypted mesh, in bytes. On an Ethernet segment (1,500) it leaves room for the headers of IPv6
/// (40), UDP (8) and `WireGuard` (32).
pub const ENCRYPTED_MESH_MTU: u16 = 1_420;
/// TCP port on which every node routes HTTP requests to services.
pub const HTTP_PORT: u16 = 80;
/// TCP port on which every node routes HTTPS requests to services.
pub const HTTPS_PORT: u16 = 443;
/// TTL of DNS records of the mesh.
pub const DNS_TTL: Duration = Duration::from_secs(1);
/// Search domain of containers that set `ndots`: `web.clusterd.internal` is the same as `web`. ICANN has reserved
/// `internal` for private use.
pub const SEARCH_DOMAIN: &str = "clusterd.internal";
/// Published ports that the cluster chooses from. They lie below the ephemeral ports of Linux.
pub const ASSIGNED_PORTS: std::ops::RangeInclusive<u16> = 30_000..=32_767;
/// Host ports that services cannot publish.
pub const RESERVED_PORTS: [u16; 5] = [22, CONTROL_PORT, EDGE_PORT, METRICS_PORT, MESH_PORT];

/// Memory in bytes that the planner assumes for a replica without a reservation, until its usage has been
/// measured.
pub const DEFAULT_REPLICA_MEMORY: u64 = 64 << 20;
/// Memory in bytes that a node reserves for the system, unless configured otherwise.
pub const DEFAULT_SYSTEM_MEMORY: u64 = 256 << 20;
/// Largest difference of wall clocks with which a node may join.
pub const MAX_JOIN_CLOCK_OFFSET: Duration = Duration::from_secs(300);
/// Difference of wall clocks above which a warning is logged.
pub const CLOCK_OFFSET_WARNING_THRESHOLD: Duration = Duration::from_secs(1);
