//! Arguments of `rebalance`.

use crate::output::text;
use clap::Args;
use std::time::Duration;

#[derive(Debug, Args)]
pub(crate) struct Rebalance {
    /// Show the moves without making them
    #[arg(long)]
    pub(crate) dry_run: bool,
    /// Do not wait until the replicas have moved
    #[arg(short, long)]
    pub(crate) detach: bool,
    /// Configure automatic rebalancing and exit: `off`, `on` (10m), or the delay after the last node change
    #[arg(long, value_name = "on|off|DURATION", value_parser = automatic, conflicts_with_all = ["dry_run", "detach"])]
    pub(crate) auto: Option<AutomaticRebalancing>,
}

/// The setting of automatic rebalancing.
#[derive(Clone, Copy, Debug)]
pub(crate) enum AutomaticRebalancing {
    Off,
    After(Duration),
}

fn automatic(value: &str) -> Result<AutomaticRebalancing, String> {
    match value {
        "off" => Ok(AutomaticRebalancing::Off),
        "on" => Ok(AutomaticRebalancing::After(model::DEFAULT_REBALANCE_DELAY)),
        _ => match text::parse_duration(value) {
            Ok(delay) if !delay.is_zero() => Ok(AutomaticRebalancing::After(delay)),
            _ => Err("expected `on`, `off` or a duration such as 30m".to_owned()),
        },
    }
}
