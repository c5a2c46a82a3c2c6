//! `clusterd restore`: restores a cluster from a backup after all its managers were lost. This host takes the
//! place of one of them. Like `clusterd recover`, it writes a new log while the daemon is stopped, and the
//! former managers are rejected until they rejoin.

use crate::admin::backup;
use crate::bundle_store::BundleStore;
use crate::clock;
use crate::config::Config;
use crate::data_dir::{self, DataDir, NodeCredentials, NodeRecord};
use crate::manager_driver::sealed::load_authority;
use crate::membership::arguments::{advertised_address, check_listen_address, node_name};
use crate::offline::recover::reachable;
use anyhow::{Context, anyhow, bail};
use consensus::RecoveryImage;
use identity::{ClusterKey, KeyRequest, Passphrase, Sealer};
use model::{Node, Role, State, limits};
use std::fs;
use std::io::Read;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use tracing::info;

/// Maximum size of a passphrase file.
const MAX_PASSPHRASE_BYTES: u64 = 4_096;

/// Arguments of `clusterd restore`.
#[derive(Debug, clap::Args)]
pub(crate) struct RestoreArgs {
    /// Backup file written by `clusterctl backup`
    file: PathBuf,
    /// File with the passphrase, or `-` for standard input
    #[arg(long, value_name = "FILE")]
    passphrase_file: PathBuf,
    /// Manager that this host replaces (default: the one with this host's name)
    #[arg(long, value_name = "NAME", default_value = "")]
    replace: String,
    /// Address at which other nodes reach this host
    #[arg(long, value_name = "ADDRESS", default_value = "")]
    advertise: String,
}

/// Makes this host the only manager of the cluster in the backup.
pub(crate) async fn restore(config: &Config, args: &RestoreArgs) -> anyhow::Result<()> {
    let data_dir = DataDir::open(&config.data_dir)?;
    let _lock = data_dir.lock().context("stop the daemon first (`systemctl stop clusterd`)")?;
    // Opens the backup first, so that nobody gives up this host's data for a backup that cannot be opened.
    let (cluster_key, bundles, image) = read(args)?;
    refuse_member(&data_dir)?;
    let manager = replaced_manager(&image.state, &args.replace)?;
    refuse_if_managers_reachable(&image.state).await?;
    let advertise = advertised_address(&args.advertise)?;
    check_listen_address(config, advertise)?;
    crate::transport::addresses::check_local(advertise)?;
    let record = NodeRecord {
        cluster: image.state.cluster_id(),
        node: manager.id,
        name: manager.name.clone(),
        role: Role::Manager,
        advertise,
        managers: vec![(manager.id, SocketAddr::new(advertise, config.listen.port()))],
    };
    let others = names(image.state.managers().filter(|n| n.id != record.node));
    let index = image.state.index;
    let store = BundleStore::new(&data_dir);
    for (version, sealed) in &bundles {
        store.write(version, sealed).context("failed to restore the shipped files")?;
    }
    write(&data_dir, &record, config.edge_listen.port(), &cluster_key, image)?;
    let out = if others.is_empty() {
        String::new()
    } else {
        format!(". Excluded until they rejoin with --replace: {others}")
    };
    info!("restored on {} up to log entry {index}; start the daemon{out}", record.name);
    Ok(())
}

/// Writes the log and the identity. `node.json` comes last: without it this host belongs to no cluster, and
/// the command can be repeated.
fn write(
    data_dir: &DataDir,
    record: &NodeRecord,
    edge_port: u16,
    cluster_key: &ClusterKey,
    image: RecoveryImage,
) -> anyhow::Result<()> {
    let (_, control) = record.managers[0];
    let key = KeyRequest::generate()?;
    let authority = load_authority(&image.state, &Sealer::new(cluster_key))
        .map_err(|error| anyhow!("{}", error.message()))?;
    let certificate =
        authority.sign_node(&key.csr_der, record.node, Role::Manager, clock::system_time())?;
    let digest = identity::key_digest(&key.csr_der)?;
    let state = image.state.clone();
    let state = state.restored(record.node, &digest, control, edge_port, clock::wall_time());
    let state = state.context("manager not found in the backup")?;
    if data_dir.raft().exists() {
        data_dir.archive("recovered", clock::wall_time())?;
    }
    let new = data_dir.prepare_new_raft()?;
    image.with_state(record.node, state).write_log_dir(&new, control)?;
    fs::rename(&new, data_dir.raft()).context("failed to move the log into place")?;
    let authority = authority.certificate_pem();
    NodeCredentials { key: &key.key_pem, certificate: &certificate, authority }.write(data_dir)?;
    data_dir::write_atomically(&data_dir.cluster_key(), cluster_key.encode().as_bytes(), 0o600)?;
    data_dir.write_record(record)
}

fn refuse_member(data_dir: &DataDir) -> anyhow::Result<()> {
    let Some(record) = data_dir.read_record()? else { return Ok(()) };
    bail!(
        "this host is already node {} of a cluster; nothing was changed. If most managers are lost for good, `clusterd recover` preserves more than a backup. To give up this host's data, start the daemon and run `clusterctl leave --force` first",
        record.name
    )
}

/// Reads and decrypts the backup.
pub(crate) fn read(
    args: &RestoreArgs,
) -> anyhow::Result<(ClusterKey, backup::Bundles, RecoveryImage)> {
    let passphrase = passphrase(&args.passphrase_file)?;
    let shown = args.file.display();
    let sealed = fs::read(&args.file).with_context(|| format!("cannot read {shown}"))?;
    let whole = passphrase.open(&sealed).with_context(|| format!("cannot open {shown}"))?;
    let (key, bundles, copy) =
        backup::split(&whole).with_context(|| format!("{shown} is not a cluster backup"))?;
    let image = RecoveryImage::from_backup(copy)?;
    let level = image.state.feature_level;
    if level > limits::FEATURE_LEVEL {
        bail!(
            "{shown} needs feature level {level}, but this build supports {}; upgrade clusterd",
            limits::FEATURE_LEVEL
        );
    }
    Ok((key, bundles, image))
}

fn passphrase(file: &Path) -> anyhow::Result<Passphrase> {
    let mut text = String::new();
    let read = if file == Path::new("-") {
        std::io::stdin().lock().take(MAX_PASSPHRASE_BYTES).read_to_string(&mut text)
    } else {
        fs::File::open(file).and_then(|f| f.take(MAX_PASSPHRASE_BYTES).read_to_string(&mut text))
    };
    read.with_context(|| format!("cannot read the passphrase in {}", file.display()))?;
    Ok(Passphrase::parse(&text)?)
}

/// Returns the manager that this host replaces.
fn replaced_manager<'a>(state: &'a State, replace: &str) -> anyhow::Result<&'a Node> {
    let name = node_name(replace)?;
    state.managers().find(|n| n.name == name).with_context(|| {
        let managers = names(state.managers());
        format!("{name} is not a manager in the backup; choose the manager that this host replaces with --replace: {managers}")
    })
}

/// Refuses if a manager is reachable, because its state is newer than any backup.
async fn refuse_if_managers_reachable(state: &State) -> anyhow::Result<()> {
    let running = reachable(state.managers()).await;
    if running.is_empty() {
        return Ok(());
    }
    bail!(
        "managers of this cluster are reachable and have newer data than the backup ({}); nothing was changed. Join them, or run `clusterd recover` on one. To restore the backup anyway, stop their daemons first",
        names(running.into_iter())
    )
}

fn names<'a>(nodes: impl Iterator<Item = &'a Node>) -> String {
    nodes.map(|n| n.name.as_str()).collect::<Vec<_>>().join(", ")
}
