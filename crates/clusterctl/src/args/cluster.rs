//! Commands that create and change the cluster: `init`, `join`, `token`, `backup`, `context` and `nodes`.

use clap::{Args as ClapArgs, Subcommand, ValueEnum};
use std::path::PathBuf;

const MESH_HELP: &str = "Container network across hosts: `encrypted` uses WireGuard tunnels, `direct` uses plain routes through the hosts' network without encryption, `none` connects only containers of the same host";

#[derive(Debug, ClapArgs)]
pub(crate) struct Init {
    /// Address at which other nodes reach this one
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) advertise: Option<String>,
    /// Name of this node [default: the host name]
    #[arg(long)]
    pub(crate) name: Option<String>,
    /// Container network across hosts
    #[arg(long, value_name = "MODE", help = MESH_HELP, default_value = "encrypted", value_parser = ["encrypted", "direct", "none"])]
    pub(crate) mesh: String,
    /// Address range of containers [default: 10.128.0.0/10]
    #[arg(long, value_name = "CIDR")]
    pub(crate) pool: Option<String>,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Join {
    /// Addresses of managers, such as 10.0.0.1 or 10.0.0.1:7070
    #[arg(required = true, value_name = "MANAGER")]
    pub(crate) members: Vec<String>,
    /// File with the join token; `-` for standard input
    #[arg(long, value_name = "FILE", required_unless_present = "token")]
    pub(crate) token_file: Option<PathBuf>,
    /// Join token; visible to other users of this host in the process list
    #[arg(long, conflicts_with = "token_file")]
    pub(crate) token: Option<String>,
    /// Address at which other nodes reach this one
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) advertise: Option<String>,
    /// Name of this node [default: the host name]
    #[arg(long, conflicts_with = "replace")]
    pub(crate) name: Option<String>,
    /// Replace the lost node of this name, for example after reinstalling the host
    #[arg(long, value_name = "NAME")]
    pub(crate) replace: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Role {
    Manager,
    Worker,
}

impl Role {
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Manager => "manager",
            Self::Worker => "worker",
        }
    }
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Token {
    /// Role of the nodes that join with the token
    pub(crate) role: Role,
    /// Create a new token and invalidate the old one
    #[arg(long)]
    pub(crate) rotate: bool,
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Backup {
    /// File to write; an existing one is replaced when the new backup is complete
    pub(crate) file: PathBuf,
    /// File with the passphrase, of at least 12 characters; `-` for standard input
    #[arg(long, value_name = "FILE")]
    pub(crate) passphrase_file: PathBuf,
}

#[derive(Debug, Subcommand)]
pub(crate) enum Context {
    /// Create a context for remote access (run on a cluster node)
    #[command(alias = "create")]
    New {
        /// Name of the context and of its client certificate
        name: String,
        /// Write the context to a file, for `context import` on another host
        #[arg(long, value_name = "FILE")]
        out: Option<PathBuf>,
    },
    /// Import a context that was created on a node
    Import {
        /// Context file; `-` for standard input
        file: PathBuf,
        /// Name of the context [default: the file name]
        #[arg(long)]
        name: Option<String>,
    },
    /// List contexts
    Ls,
    /// Set the default context; `local` selects the daemon of this host
    Use {
        /// Context name
        name: String,
    },
    /// Delete a context
    Rm {
        /// Context name
        name: String,
    },
}

#[derive(Debug, ClapArgs)]
pub(crate) struct Nodes {
    #[command(subcommand)]
    pub(crate) action: Option<NodeAction>,
}

#[derive(Debug, Subcommand)]
pub(crate) enum NodeAction {
    /// List nodes
    Ls,
    /// Show the details of a node
    Inspect {
        /// Node name
        node: String,
    },
    /// Move replicas away from a node and schedule none on it; services whose volumes are on it stop
    Drain {
        /// Node name
        node: String,
        /// Do not ask before stopping services whose volumes are on the node
        #[arg(short, long)]
        yes: bool,
        /// Do not wait until the node is empty
        #[arg(short, long)]
        detach: bool,
    },
    /// Schedule no new replicas on a node
    Pause {
        /// Node name
        node: String,
    },
    /// Schedule replicas on a drained or paused node again
    Activate {
        /// Node name
        node: String,
    },
    /// Set or remove labels
    #[command(override_usage = "clusterctl nodes label NODE KEY=VALUE|KEY- ...")]
    Label {
        /// Node name
        node: String,
        /// KEY=VALUE sets a label, KEY- removes it
        #[arg(required = true, value_name = "KEY=VALUE|KEY-", value_parser = label)]
        labels: Vec<Label>,
    },
    /// Turn a worker into a manager
    Promote {
        /// Node name
        node: String,
    },
    /// Turn a manager into a worker
    Demote {
        /// Node name
        node: String,
    },
    /// Remove a node from the cluster
    Rm {
        /// Node name
        node: String,
        /// Remove the node even if it is ready or holds the only copy of a volume
        #[arg(long)]
        force: bool,
    },
    /// Set the number of voting managers: an odd number up to 7
    Voters {
        /// Number of voters: 1, 3, 5 or 7
        count: u32,
    },
}

/// A change of one label.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Label {
    Set(String, String),
    Remove(String),
}

fn label(text: &str) -> Result<Label, String> {
    match (text.split_once('='), text.strip_suffix('-')) {
        (Some((key, value)), _) if !key.is_empty() => Ok(Label::Set(key.into(), value.into())),
        (None, Some(key)) if !key.is_empty() => Ok(Label::Remove(key.into())),
        _ => Err("expected KEY=VALUE to set a label, or KEY- to remove it".into()),
    }
}
