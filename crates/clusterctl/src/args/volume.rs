//! Arguments of `volume`.

use clap::Subcommand;

#[derive(Debug, Subcommand)]
pub(crate) enum Volume {
    /// List volumes with their node, size and state
    #[command(alias = "list")]
    Ls,
    /// Show the details of a volume as JSON
    Inspect {
        /// Volume, such as `shop_pgdata` or `shop/pgdata`
        volume: String,
    },
    /// Choose the node of a new volume, or replace a damaged volume with an empty one
    Create {
        /// Volume, such as shop/pgdata
        volume: String,
        /// Node that will hold the data
        #[arg(long)]
        node: Option<String>,
    },
    /// Take over an existing Docker volume of a node, with its data
    Adopt {
        /// Node and Docker volume, such as `host1:shop_pgdata`
        #[arg(value_name = "NODE:NAME", value_parser = node_volume)]
        source: (String, String),
        /// Name in the cluster [default: from the Docker volume's labels]
        #[arg(long = "as", value_name = "PROJECT/VOLUME")]
        volume: Option<String>,
    },
    /// Delete volumes that no service mounts, with their data
    #[command(alias = "remove")]
    Rm {
        /// Volumes, such as `shop_pgdata`; NODE:NAME for an old copy
        #[arg(required = true, value_name = "VOLUME")]
        volumes: Vec<String>,
    },
    /// Delete all volumes that no service mounts, and all old copies, with their data
    Prune {
        /// Do not ask for confirmation
        #[arg(short, long, short_alias = 'f', alias = "force")]
        yes: bool,
    },
}

fn node_volume(text: &str) -> Result<(String, String), String> {
    match text.split_once(':') {
        Some((node, name)) if !node.is_empty() && !name.is_empty() => {
            Ok((node.into(), name.into()))
        }
        _ => Err("expected NODE:NAME, such as host1:shop_pgdata".into()),
    }
}
