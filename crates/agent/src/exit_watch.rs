//! Tells whether a process exited of its own accord. Its exit code does not: nginx and `PostgreSQL` exit with
//! code 0 when the engine shuts down, when the host does, and after `docker stop`.
//!
//! An exit is voluntary only if the agent has followed the container without a gap, from a moment at which it ran
//! until [`SETTLE_PERIOD`] after its exit, and the engine has sent it no signal.

use model::Time;
use std::time::Duration;

/// A host that shuts down may stop a container shortly before it stops the engine and the daemon.
const SETTLE_PERIOD: Duration = Duration::from_secs(2);

/// The agent's knowledge of the current run of a container.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ExitWatch {
    /// The agent may have missed events.
    #[default]
    Unwatched,
    /// The agent has missed no event since the process ran.
    Watched,
    /// The engine has sent the process a signal.
    Signalled,
    /// The watched process exited. The exit counts as voluntary from this time on.
    Settling(Time),
}

impl ExitWatch {
    pub(crate) fn observe_running(&mut self) {
        if *self != Self::Signalled {
            *self = Self::Watched;
        }
    }

    pub(crate) fn observe_exit(&mut self, now: Time) {
        if *self == Self::Watched {
            *self = Self::Settling(now + SETTLE_PERIOD);
        }
    }

    /// Records a gap in the engine's events.
    pub(crate) fn interrupt(&mut self, now: Time) {
        if *self != Self::Signalled && !self.is_voluntary(now) {
            *self = Self::Unwatched;
        }
    }

    pub(crate) fn settles_at(self) -> Option<Time> {
        if let Self::Settling(at) = self { Some(at) } else { None }
    }

    pub(crate) fn is_voluntary(self, now: Time) -> bool {
        self.settles_at().is_some_and(|at| now >= at)
    }

    /// Returns why the exit does not count as voluntary. `None` if it does, or may still.
    pub(crate) fn interruption(self) -> Option<&'static str> {
        match self {
            Self::Signalled => Some("stopped through the container engine (exit code 0)"),
            Self::Unwatched => {
                Some("ended while its engine, daemon or host was down (exit code 0)")
            }
            Self::Watched | Self::Settling(_) => None,
        }
    }
}
