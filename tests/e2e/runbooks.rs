//! Runs commands of `docs/operations.md` exactly as they are written. The tests run only code blocks whose
//! first line names a host, such as `# host1`.
//!
//! Only the addresses, the paths and `systemctl` are replaced by those of the lab.

use crate::cluster::Cluster;
use lab::harness::TestResult;
use std::fs;
use std::path::{Path, PathBuf};

/// A code block, and the host that it runs on.
pub(crate) struct Block {
    host: u8,
    lines: Vec<String>,
}

/// The code blocks of a section that name their host.
pub(crate) fn blocks(section: &str) -> TestResult<Vec<Block>> {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("../docs/operations.md");
    let text = fs::read_to_string(path)?;
    let mut sections = text.split("\n## ");
    let found = sections.find_map(|part| part.strip_prefix(section)?.strip_prefix('\n'));
    let found = found.ok_or_else(|| format!("there is no section `{section}`"))?;
    Ok(found.split("\n```").skip(1).step_by(2).filter_map(block).collect())
}

fn block(text: &str) -> Option<Block> {
    let mut lines = text.lines().skip(1);
    let host = lines.next()?.strip_prefix("# host")?.parse().ok()?;
    Some(Block { host, lines: lines.map(str::to_owned).collect() })
}

impl Cluster {
    /// Runs a block, whose lines must all succeed, and returns their output.
    pub(crate) fn run_block(&self, block: &Block) -> TestResult<String> {
        let output = block.lines.iter().map(|line| self.run_line(block.host, line));
        output.collect::<TestResult<Vec<_>>>().map(|all| all.concat())
    }

    fn run_line(&self, host: u8, line: &str) -> TestResult<String> {
        match line {
            "sudo systemctl stop clusterd" => self.terminate_daemon(host)?,
            "sudo systemctl start clusterd" => {
                self.start_daemon(host)?;
                self.wait_for_daemon(host)?;
            }
            _ => match line.strip_prefix("scp -p ") {
                Some(args) => self.copy_file(host, args)?,
                None => return self.shell(host, line),
            },
        }
        Ok(String::new())
    }

    /// The working directory on a host.
    fn working_dir(&self, host: u8) -> TestResult<PathBuf> {
        let folder = self.options().root.join(format!("home{host}"));
        fs::create_dir_all(&folder)?;
        Ok(folder)
    }

    /// Copies a file to the same path on another host.
    fn copy_file(&self, from: u8, args: &str) -> TestResult {
        let parsed = args.strip_suffix(':').and_then(|args| args.split_once(" 10.0.0.1"));
        let (file, to) = parsed.ok_or_else(|| format!("cannot parse `scp -p {args}`"))?;
        fs::copy(self.working_dir(from)?.join(file), self.working_dir(to.parse()?)?.join(file))?;
        Ok(())
    }

    /// Runs a line in a shell on the host.
    pub(crate) fn shell(&self, number: u8, line: &str) -> TestResult<String> {
        let host = self.host(number)?;
        let folder = self.working_dir(number)?;
        let clusterctl = self.clusterctl_command(number)?.get_program().to_owned();
        let clusterctl = Path::new(&clusterctl);
        let clusterd = clusterctl.with_file_name("clusterd");
        let line = line
            .replace("10.0.0.", &format!("{}.", self.options().subnet))
            .replace("/etc/clusterd.toml", &host.config_file().display().to_string())
            .replace("/var/lib/clusterd", &host.data_dir().display().to_string());
        let script = format!(
            "sudo() {{ \"$@\"; }}\nclusterd() {{ {} \"$@\"; }}\nclusterctl() {{ {} --socket {} \"$@\"; }}\ncd {} && {line}",
            clusterd.display(),
            clusterctl.display(),
            host.admin_socket().display(),
            folder.display(),
        );
        let output = self.exec(number, "sh", &["-c", &script])?;
        if output.success() {
            return Ok(format!("{}{}", output.stdout, output.stderr));
        }
        Err(format!("host{number}: `{line}`: {}{}", output.stdout, output.stderr).into())
    }
}
