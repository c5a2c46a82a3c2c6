//! The lab itself: create, attach to, inspect and remove it. Faults are in `faults.rs`.

use crate::{
    CommandOutput, Host, ImageFile, LabError, Options, cleanup, clock, daemon, engine,
    engine_programs, faults, packages, run,
};
use serde::{Deserialize, Serialize};
use std::{
    fs,
    net::Ipv4Addr,
    path::{Path, PathBuf},
    process::Command,
    thread,
};

/// Content of `lab.json` in the lab's folder. Processes and namespaces are not listed there: they are found
/// by name.
#[derive(Serialize, Deserialize)]
struct LabFile {
    options: Options,
    /// False while `up` is still running. An incomplete lab may be removed without asking.
    complete: bool,
}

/// A handle on a running lab. Several processes may hold one; dropping it leaves the lab running.
#[derive(Clone, Debug)]
pub struct Lab {
    options: Options,
    hosts: Vec<Host>,
}

/// The state of one host.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HostStatus {
    /// Whether the host's init process is alive.
    pub powered_on: bool,
    /// Whether the network link is up.
    pub cable_connected: bool,
    /// Addresses whose packets the host drops.
    pub blocked_addresses: Vec<Ipv4Addr>,
    /// Whether the Docker Engine answers.
    pub engine_responds: bool,
    /// The daemon's process id.
    pub daemon_pid: Option<i32>,
    /// The edge's process id.
    pub edge_pid: Option<i32>,
}

impl Lab {
    /// Creates the hosts and starts their engines and, if [`Options::binaries`] is set, their daemons.
    /// Leftovers of a crashed lab of the same name are removed first.
    ///
    /// # Errors
    /// [`LabError::NotRoot`], [`LabError::MissingPrograms`], [`LabError::AlreadyUp`], or the step that
    /// failed. After an error everything is removed except the folder with the logs.
    pub fn up(options: Options) -> Result<Self, LabError> {
        options.check()?;
        packages::require_root("making hosts")?;
        packages::require_all()?;
        if let Ok(lab) = Self::attach(&options.root) {
            return Err(LabError::AlreadyUp { hosts: lab.options.hosts, root: options.root });
        }
        options.engine.as_deref().map(engine_programs).transpose()?;
        cleanup::remove_all(&options)?;
        let hosts = (1..=options.hosts).map(|n| Host::new(&options, n)).collect();
        let lab = Self { options, hosts };
        lab.save(false)?;
        lab.start_hosts().inspect_err(|_| {
            // The first error is the one to report.
            let _ = cleanup::remove_all_except_folder(&lab.options);
        })?;
        lab.save(true)?;
        Ok(lab)
    }

    /// Attaches to the lab in the folder `root`.
    ///
    /// # Errors
    /// [`LabError::NotUp`] if there is none.
    pub fn attach(root: &Path) -> Result<Self, LabError> {
        let not_up = || LabError::NotUp { root: root.to_owned() };
        let text = fs::read_to_string(state_file(root)).map_err(|_| not_up())?;
        let saved: LabFile = serde_json::from_str(&text).map_err(|_| not_up())?;
        let hosts = (1..=saved.options.hosts).map(|n| Host::new(&saved.options, n)).collect();
        let lab = Self { options: saved.options, hosts };
        // The bridge shows that the lab exists: the hosts may all be off, and a reboot of this machine
        // removes everything but the file.
        let exists = cleanup::bridge_exists(&lab.options);
        if saved.complete && exists { Ok(lab) } else { Err(not_up()) }
    }

    /// Removes processes, mounts, namespaces, links, control groups, firewall rules and the folder of a lab
    /// in any state. Succeeds if there is nothing to remove.
    ///
    /// # Errors
    /// The resource that could not be removed.
    pub fn remove(options: &Options) -> Result<(), LabError> {
        packages::require_root("removing hosts")?;
        let saved = fs::read_to_string(state_file(&options.root)).ok();
        let saved = saved.and_then(|text| serde_json::from_str::<LabFile>(&text).ok());
        // `lab.json` has the names that were used. Without it the caller's options are the best guess.
        let names = saved.map_or_else(|| options.clone(), |saved| saved.options);
        cleanup::remove_all(&Options { root: options.root.clone(), ..names })
    }

    /// Removes this lab.
    ///
    /// # Errors
    /// The resource that could not be removed.
    pub fn down(self) -> Result<(), LabError> {
        cleanup::remove_all(&self.options)
    }

    /// Returns a guard that removes the lab when it is dropped.
    pub fn guard(self) -> LabGuard {
        LabGuard(self)
    }

    /// The options that the lab was created with.
    pub fn options(&self) -> &Options {
        &self.options
    }

    /// Returns a host by its number, counted from 1.
    ///
    /// # Errors
    /// [`LabError::NoSuchHost`].
    pub fn host(&self, number: u8) -> Result<&Host, LabError> {
        let hosts = self.options.hosts;
        let found = self.hosts.iter().find(|host| host.number == number);
        found.ok_or(LabError::NoSuchHost { host: number, hosts })
    }

    /// The numbers of all hosts, from 1.
    pub fn host_numbers(&self) -> std::ops::RangeInclusive<u8> {
        1..=self.options.hosts
    }

    /// Runs a program inside a host's namespaces.
    ///
    /// # Errors
    /// The program could not be started. Its own failure is in [`CommandOutput::code`].
    pub fn exec(&self, host: u8, program: &str, args: &[&str]) -> Result<CommandOutput, LabError> {
        run::run(self.exec_command(host, program)?.args(args))
    }

    /// Returns a command that runs inside a host's namespaces.
    ///
    /// # Errors
    /// [`LabError::NotRunning`] or [`LabError::NoSuchHost`].
    pub fn exec_command(&self, host: u8, program: &str) -> Result<Command, LabError> {
        self.host(host)?.command(program)
    }

    /// Runs the `docker` client against a host's engine, from outside the host.
    ///
    /// # Errors
    /// The client could not be started. Its own failure is in [`CommandOutput::code`].
    pub fn docker(&self, host: u8, args: &[&str]) -> Result<CommandOutput, LabError> {
        run::run(self.docker_command(host)?.args(args))
    }

    /// Returns a `docker` command for a host's engine.
    ///
    /// # Errors
    /// [`LabError::NoSuchHost`].
    pub fn docker_command(&self, host: u8) -> Result<Command, LabError> {
        let socket = format!("unix://{}", self.host(host)?.docker_socket().display());
        let mut command = Command::new("docker");
        command.env_remove("DOCKER_HOST").env_remove("DOCKER_CONTEXT").args(["-H", &socket]);
        Ok(command)
    }

    /// Loads an image into a host's engine.
    ///
    /// # Errors
    /// The engine's error.
    pub fn load_image(&self, host: u8, image: &ImageFile) -> Result<(), LabError> {
        let path = image.path.display().to_string();
        self.docker(host, &["load", "--quiet", "--input", &path])?.ok().map(|_| ())
    }

    /// Loads an image into the engines of all hosts at once.
    ///
    /// # Errors
    /// The first engine's error.
    pub fn load_image_everywhere(&self, image: &ImageFile) -> Result<(), LabError> {
        thread::scope(|scope| {
            let load = |host| scope.spawn(move || self.load_image(host, image));
            let loads: Vec<_> = self.host_numbers().map(load).collect();
            loads.into_iter().try_for_each(|one| one.join().expect("loading does not panic"))
        })
    }

    /// Powers a host off: all its processes are killed at once, its files stay.
    ///
    /// # Errors
    /// [`LabError::NoSuchHost`], or a process that does not end.
    pub fn power_off(&self, host: u8) -> Result<(), LabError> {
        self.host(host)?.power_off()
    }

    /// Powers a host on and starts its engine and, in a lab with daemons, its daemon.
    ///
    /// # Errors
    /// The part that did not start.
    pub fn power_on(&self, host: u8) -> Result<(), LabError> {
        let host = self.host(host)?;
        if host.init_pid().is_none() {
            host.power_off()?;
            cleanup::remove_cgroups(&host.namespace)?;
            host.power_on()?;
        }
        self.start_engine(host.number)?;
        if self.options.binaries.is_some() { self.start_daemon(host.number) } else { Ok(()) }
    }

    /// Returns the state of a host.
    ///
    /// # Errors
    /// [`LabError::NoSuchHost`].
    pub fn host_status(&self, host: u8) -> Result<HostStatus, LabError> {
        let host = self.host(host)?;
        Ok(HostStatus {
            powered_on: host.init_pid().is_some(),
            cable_connected: faults::is_cable_connected(host),
            blocked_addresses: faults::blocked_addresses(host),
            engine_responds: engine::responds(host),
            daemon_pid: daemon::daemon_pid(host),
            edge_pid: daemon::edge_pid(host),
        })
    }

    /// Copies the daemon and engine logs of all hosts into `folder`. Each file name begins with the host's
    /// name.
    ///
    /// # Errors
    /// The folder could not be created, or a log could not be copied.
    pub fn save_logs(&self, folder: &Path) -> Result<(), LabError> {
        fs::create_dir_all(folder).map_err(LabError::io("create", folder))?;
        for host in &self.hosts {
            for log in [host.daemon_log(), host.engine_log()] {
                let name = log.file_name().unwrap_or_default().to_string_lossy();
                let kept = folder.join(format!("{}-{name}", host.name));
                fs::copy(&log, kept).map_err(LabError::io("copy", log))?;
            }
        }
        Ok(())
    }

    fn start_hosts(&self) -> Result<(), LabError> {
        cleanup::make_bridge(&self.options)?;
        let each = |host: &Host| {
            host.power_on()?;
            engine::start(host, &self.options)?;
            engine::wait_until_ready(host)?;
            self.check_image_store(host.number)?;
            if self.options.binaries.is_some() { self.start_daemon(host.number) } else { Ok(()) }
        };
        thread::scope(|scope| {
            let work: Vec<_> =
                self.hosts.iter().map(|host| scope.spawn(move || each(host))).collect();
            work.into_iter().try_for_each(|one| one.join().expect("starting a host does not panic"))
        })
    }

    /// Engines before version 24 ignore the setting for the containerd image store.
    fn check_image_store(&self, host: u8) -> Result<(), LabError> {
        let query = ["info", "--format", "{{.DriverStatus}}"];
        if !self.options.containerd_store
            || self.docker(host, &query)?.ok()?.stdout.contains("io.containerd.snapshotter")
        {
            return Ok(());
        }
        Err(LabError::InvalidOption(
            "this Docker Engine has no containerd image store: choose a newer one, as in `--engine sid`"
                .to_owned(),
        ))
    }

    fn save(&self, complete: bool) -> Result<(), LabError> {
        let root = &self.options.root;
        fs::create_dir_all(root).map_err(LabError::io("create", root))?;
        let saved = LabFile { options: self.options.clone(), complete };
        let text = serde_json::to_string_pretty(&saved).expect("plain fields always serialise");
        let (path, temporary) = (state_file(root), root.join("lab.json.new"));
        fs::write(&temporary, text).map_err(LabError::io("write", &temporary))?;
        fs::rename(&temporary, &path).map_err(LabError::io("write", &path))
    }
}

/// The file that marks a folder as a lab's.
pub(crate) fn state_file(root: &Path) -> PathBuf {
    root.join("lab.json")
}

/// Removes the lab when dropped, unless `KEEP_LAB` is set in the environment.
#[derive(Debug)]
pub struct LabGuard(Lab);

impl std::ops::Deref for LabGuard {
    type Target = Lab;

    fn deref(&self) -> &Lab {
        &self.0
    }
}

impl Drop for LabGuard {
    fn drop(&mut self) {
        if std::env::var_os("KEEP_LAB").is_some() {
            return;
        }
        // The first removal can race with a process that was just being started.
        if cleanup::remove_all(&self.0.options).is_err() {
            clock::sleep(std::time::Duration::from_millis(500));
            let _ = cleanup::remove_all(&self.0.options);
        }
    }
}
