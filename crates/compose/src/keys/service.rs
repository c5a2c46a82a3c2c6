//! Keys of a service, except for those under `deploy`.

use super::KeySupport::{Emulated, Harmless, Honoured, Refused, Warned};
use super::KeyTable;

const ONE_INTERFACE: &str = "a container has a single interface for all of its networks";
const WINDOWS_ONLY: &str = "only for Windows, but nodes run Linux";
const BUILDER_IGNORES: &str = "not passed to the builder on this machine";
const CONTAINERS_ONLY: &str = "the cluster runs only containers";
const RUN_MODEL_SERVER: &str = "run the model server as a service";
const DEVELOPMENT_ONLY: &str = "only for development with `docker compose watch`";

pub(super) const SERVICE: KeyTable = &[
    ("annotations", Honoured),
    ("attach", Harmless("`clusterctl logs` shows the output of any service")),
    ("blkio_config", Honoured),
    ("build", Honoured),
    ("cap_add", Honoured),
    ("cap_drop", Honoured),
    ("cgroup", Honoured),
    ("cgroup_parent", Honoured),
    ("command", Honoured),
    ("configs", Honoured),
    (
        "container_name",
        Emulated(
            "becomes a name on the service's networks; containers are named by project, service and replica",
        ),
    ),
    ("cpu_count", Harmless(WINDOWS_ONLY)),
    ("cpu_percent", Harmless(WINDOWS_ONLY)),
    ("cpu_period", Honoured),
    ("cpu_quota", Honoured),
    ("cpu_rt_period", Honoured),
    ("cpu_rt_runtime", Honoured),
    ("cpu_shares", Honoured),
    ("cpus", Honoured),
    ("cpuset", Honoured),
    ("credential_spec", Warned(WINDOWS_ONLY)),
    ("depends_on", Honoured),
    ("deploy", Honoured),
    ("develop", Harmless(DEVELOPMENT_ONLY)),
    ("device_cgroup_rules", Honoured),
    ("devices", Honoured),
    ("dns", Honoured),
    ("dns_opt", Honoured),
    ("dns_search", Honoured),
    ("domainname", Honoured),
    ("entrypoint", Honoured),
    ("env_file", Honoured),
    ("environment", Honoured),
    ("expose", Harmless("services on a common network can reach all of each other's ports")),
    ("extends", Honoured),
    (
        "external_links",
        Warned("services of other projects are reached by their own names, on an external network"),
    ),
    ("extra_hosts", Honoured),
    ("gpus", Honoured),
    ("group_add", Honoured),
    ("healthcheck", Honoured),
    ("hostname", Honoured),
    ("image", Honoured),
    ("init", Honoured),
    ("ipc", Honoured),
    ("isolation", Harmless(WINDOWS_ONLY)),
    ("label_file", Honoured),
    ("labels", Honoured),
    ("links", Emulated("aliases apply to all networks of the linked service")),
    ("logging", Honoured),
    ("mac_address", Honoured),
    ("mem_limit", Honoured),
    ("mem_reservation", Honoured),
    ("mem_swappiness", Honoured),
    ("memswap_limit", Honoured),
    ("models", Refused(CONTAINERS_ONLY, RUN_MODEL_SERVER)),
    ("network_mode", Honoured),
    ("networks", Honoured),
    ("oom_kill_disable", Honoured),
    ("oom_score_adj", Honoured),
    ("pid", Honoured),
    ("pids_limit", Honoured),
    (
        "platform",
        Emulated("the service runs only on nodes with this platform, with the image built for it"),
    ),
    ("ports", Honoured),
    ("post_start", Honoured),
    ("pre_start", Honoured),
    ("pre_stop", Honoured),
    ("privileged", Honoured),
    ("profiles", Honoured),
    ("provider", Refused(CONTAINERS_ONLY, "start the resources of the provider yourself")),
    ("pull_policy", Honoured),
    ("pull_refresh_after", Warned("images are resolved once per deployment")),
    ("read_only", Honoured),
    ("restart", Honoured),
    ("runtime", Honoured),
    ("scale", Honoured),
    ("secrets", Honoured),
    ("security_opt", Honoured),
    ("shm_size", Honoured),
    ("stdin_open", Honoured),
    ("stop_grace_period", Honoured),
    ("stop_signal", Honoured),
    ("storage_opt", Honoured),
    ("sysctls", Honoured),
    ("tmpfs", Honoured),
    ("tty", Honoured),
    ("ulimits", Honoured),
    (
        "use_api_socket",
        Emulated("mounts the socket of the node's engine, without registry credentials"),
    ),
    ("user", Honoured),
    ("userns_mode", Honoured),
    ("uts", Honoured),
    ("volumes", Honoured),
    ("volumes_from", Honoured),
    ("working_dir", Honoured),
];

pub(super) const EXTENDS: KeyTable = &[("service", Honoured), ("file", Honoured)];

pub(super) const BUILD: KeyTable = &[
    ("context", Honoured),
    ("dockerfile", Honoured),
    ("dockerfile_inline", Honoured),
    ("args", Honoured),
    ("ssh", Honoured),
    ("cache_from", Honoured),
    ("cache_to", Harmless(BUILDER_IGNORES)),
    ("additional_contexts", Honoured),
    ("entitlements", Warned(BUILDER_IGNORES)),
    ("extra_hosts", Honoured),
    ("isolation", Harmless(BUILDER_IGNORES)),
    ("privileged", Warned(BUILDER_IGNORES)),
    ("provenance", Harmless(BUILDER_IGNORES)),
    ("sbom", Harmless(BUILDER_IGNORES)),
    ("labels", Honoured),
    ("no_cache", Honoured),
    ("pull", Honoured),
    ("network", Honoured),
    ("secrets", Honoured),
    ("shm_size", Honoured),
    ("tags", Harmless(BUILDER_IGNORES)),
    ("target", Honoured),
    ("ulimits", Harmless(BUILDER_IGNORES)),
    ("platforms", Warned(BUILDER_IGNORES)),
];

pub(super) const BUILD_ULIMIT: KeyTable =
    &[("soft", Harmless(BUILDER_IGNORES)), ("hard", Harmless(BUILDER_IGNORES))];

pub(super) const BUILD_SECRET: KeyTable = &[
    ("source", Honoured),
    ("target", Honoured),
    ("uid", Harmless(BUILDER_IGNORES)),
    ("gid", Harmless(BUILDER_IGNORES)),
    ("mode", Harmless(BUILDER_IGNORES)),
];

pub(super) const DEVELOP: KeyTable = &[("watch", Harmless(DEVELOPMENT_ONLY))];

pub(super) const WATCH: KeyTable = &[
    ("path", Harmless(DEVELOPMENT_ONLY)),
    ("action", Harmless(DEVELOPMENT_ONLY)),
    ("target", Harmless(DEVELOPMENT_ONLY)),
    ("ignore", Harmless(DEVELOPMENT_ONLY)),
    ("include", Harmless(DEVELOPMENT_ONLY)),
    ("initial_sync", Harmless(DEVELOPMENT_ONLY)),
    ("exec", Harmless(DEVELOPMENT_ONLY)),
];

pub(super) const WATCH_EXEC: KeyTable = &[
    ("command", Harmless(DEVELOPMENT_ONLY)),
    ("user", Harmless(DEVELOPMENT_ONLY)),
    ("privileged", Harmless(DEVELOPMENT_ONLY)),
    ("working_dir", Harmless(DEVELOPMENT_ONLY)),
    ("environment", Harmless(DEVELOPMENT_ONLY)),
];

pub(super) const HEALTHCHECK: KeyTable = &[
    ("disable", Honoured),
    ("test", Honoured),
    ("interval", Honoured),
    ("timeout", Honoured),
    ("retries", Honoured),
    ("start_period", Honoured),
    ("start_interval", Honoured),
];

pub(super) const LOGGING: KeyTable = &[("driver", Honoured), ("options", Honoured)];

pub(super) const ENV_FILE: KeyTable =
    &[("path", Honoured), ("required", Honoured), ("format", Honoured)];

pub(super) const DEPENDS_ON: KeyTable =
    &[("condition", Honoured), ("required", Honoured), ("restart", Honoured)];

pub(super) const PORT: KeyTable = &[
    ("name", Harmless("only a description")),
    ("mode", Honoured),
    ("host_ip", Honoured),
    ("target", Honoured),
    ("published", Honoured),
    ("protocol", Honoured),
    ("app_protocol", Harmless("connections are forwarded unchanged")),
];

pub(super) const MOUNT: KeyTable = &[
    ("type", Honoured),
    ("source", Honoured),
    ("target", Honoured),
    ("read_only", Honoured),
    ("consistency", Harmless("only for Docker Desktop on macOS")),
    ("bind", Honoured),
    ("volume", Honoured),
    ("tmpfs", Honoured),
    ("image", Refused("images cannot be mounted", "copy the files into a volume")),
];

pub(super) const MOUNT_BIND: KeyTable = &[
    ("propagation", Honoured),
    (
        "create_host_path",
        Harmless("a missing folder is created if it is writable and no node has it"),
    ),
    ("recursive", Honoured),
    ("selinux", Honoured),
];

pub(super) const MOUNT_VOLUME: KeyTable = &[
    ("labels", Warned("set labels under the top-level `volumes` instead")),
    ("nocopy", Honoured),
    ("subpath", Honoured),
];

pub(super) const MOUNT_TMPFS: KeyTable = &[("size", Honoured), ("mode", Honoured)];

pub(super) const MOUNT_IMAGE: KeyTable =
    &[("subpath", Refused("images cannot be mounted", "copy the files into a volume"))];

pub(super) const ATTACHMENT: KeyTable = &[
    ("aliases", Honoured),
    ("driver_opts", Warned(ONE_INTERFACE)),
    ("gw_priority", Harmless("a container has a single default route")),
    ("interface_name", Warned(ONE_INTERFACE)),
    (
        "ipv4_address",
        Emulated("becomes an additional virtual address of the service, not of its containers"),
    ),
    ("ipv6_address", Warned("the networks between containers support only IPv4")),
    ("link_local_ips", Warned("containers get addresses from the cluster's own pool")),
    ("mac_address", Warned(ONE_INTERFACE)),
    ("priority", Harmless(ONE_INTERFACE)),
];

pub(super) const REFERENCE: KeyTable = &[
    ("source", Honoured),
    ("target", Honoured),
    ("uid", Honoured),
    ("gid", Honoured),
    ("mode", Honoured),
];

pub(super) const CREDENTIAL: KeyTable = &[
    ("config", Harmless(WINDOWS_ONLY)),
    ("file", Harmless(WINDOWS_ONLY)),
    ("registry", Harmless(WINDOWS_ONLY)),
];

pub(super) const DEVICE: KeyTable =
    &[("source", Honoured), ("target", Honoured), ("permissions", Honoured)];

pub(super) const GPU: KeyTable = &[
    ("capabilities", Honoured),
    ("count", Honoured),
    ("device_ids", Honoured),
    ("driver", Honoured),
    ("options", Honoured),
];

pub(super) const ULIMIT: KeyTable = &[("soft", Honoured), ("hard", Honoured)];

pub(super) const BLKIO: KeyTable = &[
    ("weight", Honoured),
    ("weight_device", Honoured),
    ("device_read_bps", Honoured),
    ("device_read_iops", Honoured),
    ("device_write_bps", Honoured),
    ("device_write_iops", Honoured),
];

pub(super) const BLKIO_WEIGHT: KeyTable = &[("path", Honoured), ("weight", Honoured)];

pub(super) const BLKIO_RATE: KeyTable = &[("path", Honoured), ("rate", Honoured)];

pub(super) const PROVIDER: KeyTable = &[
    ("type", Refused(CONTAINERS_ONLY, "start the resources of the provider yourself")),
    ("options", Refused(CONTAINERS_ONLY, "start the resources of the provider yourself")),
];

pub(super) const SERVICE_MODEL: KeyTable = &[
    ("endpoint_var", Refused(CONTAINERS_ONLY, RUN_MODEL_SERVER)),
    ("model_var", Refused(CONTAINERS_ONLY, RUN_MODEL_SERVER)),
];

pub(super) const PRE_START: KeyTable = &[
    ("command", Honoured),
    ("image", Honoured),
    ("user", Honoured),
    ("privileged", Honoured),
    ("working_dir", Honoured),
    ("environment", Honoured),
    ("per_replica", Honoured),
];

pub(super) const HOOK: KeyTable = &[
    ("command", Honoured),
    ("user", Honoured),
    ("privileged", Honoured),
    ("working_dir", Honoured),
    ("environment", Honoured),
];
