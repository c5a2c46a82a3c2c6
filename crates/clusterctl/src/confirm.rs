//! Asks the user before a command stops or deletes something that is hard to get back.

use crate::failure::Failure;
use crate::output::Output;
use std::io::{self, IsTerminal};

/// Asks whether to continue, unless `yes` is set. Fails if the user declines, or if there is no terminal to ask on.
pub(crate) fn confirm(output: Output, yes: bool, action: &str) -> Result<(), Failure> {
    if yes {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        return Err(Failure::error("confirmation required, and stdin is not a terminal")
            .hint(format!("add --yes to {action}")));
    }
    output.write_stderr(format!("Continue and {action}? [y/N] ").as_bytes())?;
    let mut answer = String::new();
    let is_yes = io::stdin().read_line(&mut answer).is_ok()
        && matches!(answer.trim().to_lowercase().as_str(), "y" | "yes");
    if is_yes { Ok(()) } else { Err(Failure::error("cancelled; nothing was changed")) }
}
