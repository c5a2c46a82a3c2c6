//! Prints everything that `cluster-lab` prints.

use crate::app::App;
use lab::{Lab, Options, shell_word};
use std::io::{self, Write};

/// Prints a line to standard output. A closed pipe must not stop the current operation.
pub(crate) fn print(text: &str) {
    let _ = writeln!(io::stdout(), "{text}");
}

/// Announces the lab, and how to remove it after an interruption.
pub(crate) fn announce_lab(options: &Options) {
    let own = std::env::current_exe().unwrap_or_else(|_| "cluster-lab".into());
    print(&format!(
        "starting three hosts on this machine; after an interruption, remove them with `{} down`",
        options.command_line().replacen("cluster-lab", &shell_word(&own), 1)
    ));
}

/// Prints a line to standard error.
pub(crate) fn print_error(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

/// Prints a table of the hosts.
pub(crate) fn print_status(lab: &Lab) -> anyhow::Result<()> {
    print("HOST   ADDRESS        POWER  LINK   ENGINE   CLUSTERD  EDGE      DROPS FROM");
    for number in lab.host_numbers() {
        let (host, status) = (lab.host(number)?, lab.host_status(number)?);
        let pid = |pid: Option<i32>| pid.map_or("-".to_owned(), |pid| pid.to_string());
        let blocked: Vec<_> = status.blocked_addresses.iter().map(ToString::to_string).collect();
        print(&format!(
            "{:<6} {:<14} {:<6} {:<6} {:<8} {:<9} {:<9} {}",
            host.name,
            host.address.to_string(),
            if status.powered_on { "on" } else { "off" },
            if status.cable_connected { "up" } else { "down" },
            if status.engine_responds { "up" } else { "down" },
            pid(status.daemon_pid),
            pid(status.edge_pid),
            blocked.join(" "),
        ));
    }
    Ok(())
}

/// Prints the next steps for a new lab.
pub(crate) fn print_next_steps(
    lab: &Lab,
    app: &App,
    has_cluster: bool,
    engines_only: bool,
) -> anyhow::Result<()> {
    print_status(lab)?;
    let (first, second) = (lab.host(1)?, lab.host(lab.options().hosts)?);
    let own = lab.options().command_line();
    print("");
    if engines_only {
        print(&format!("Engines:         {own} docker 1 ps"));
        print(&format!("Remove the lab:  {own} down"));
        return Ok(());
    }
    print("clusterctl against host 1, 2, ...:");
    for number in lab.host_numbers() {
        let command = lab.clusterctl_command(number)?;
        let words = std::iter::once(command.get_program()).chain(command.get_args());
        let words: Vec<_> = words.map(|word| shell_word(word.as_ref())).collect();
        print(&format!("  {}", words.join(" ")));
    }
    print(&format!("or, in short:    {own} ctl 1 ..."));
    print("");
    if !has_cluster {
        print(&format!("Create cluster:  {own} ctl 1 init --advertise {}", first.address));
        print(&format!("Get join token:  {own} ctl 1 token manager"));
        print(&format!(
            "Join a host:     {own} ctl {} join --token TOKEN {} --advertise {}",
            second.number,
            first.control_address(),
            second.address
        ));
    }
    print(&format!("Deploy:          {own} ctl 1 deploy -f {}", shell_word(&app.compose)));
    print(&format!("Send request:    curl http://{}:8080/", first.address));
    print(&format!("Inject faults:   {own} cut 1 | kill 2 | pause 3 | cut-link 1 2 | heal"));
    print(&format!("Remove the lab:  {own} down"));
    Ok(())
}
