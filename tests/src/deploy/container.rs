//! Runs the image: its files on a read-only root without a shell, its user, and a default seccomp profile that blocks io_uring.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use ringmain_tests::container::request_container;
use ringmain_tests::outcome::Outcome;
use rustix::process::{Pid, Signal, kill_process};

use super::host::Host;
use super::{output, packaging};

/// Where the host's programs are.
pub(super) const PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";
/// The image's user and group.
pub(super) const USER: &str = "10001:10001";

/// The arguments are the host name, the user, pairs of source and mount point up to `--`, and those of `ringmain`.
const ENTER: &str = r#"
echo "$1" > /proc/sys/kernel/hostname
user=$2; shift 2
mount -t tmpfs -o mode=755 root root
while [ "$1" != -- ]; do
    if [ -d "$1" ]; then mkdir -p "root$2"; else mkdir -p "root${2%/*}"; touch "root$2"; fi
    mount --rbind "$1" "root$2"
    shift 2
done
shift
mount -o remount,ro root
exec chroot --userspec="$user" root /usr/local/bin/ringmain "$@"
"#;

#[derive(Default)]
pub(super) struct Container {
    pub(super) hostname: String,
    /// The address, which also names the network namespace.
    pub(super) address: String,
    pub(super) user: String,
    /// Another build to run. It gets neither the image's configuration file nor the seccomp profile.
    pub(super) program: Option<PathBuf>,
    pub(super) arguments: Vec<String>,
    pub(super) variables: BTreeMap<String, String>,
    /// Directories of the host, each with its mount point.
    pub(super) mounts: Vec<(PathBuf, String)>,
}

impl Container {
    pub(super) fn start(&self, host: &Host) -> Outcome<Child> {
        let (mut command, log) = (self.command(host)?, host.log(&self.hostname)?);
        Ok(command.args(&self.arguments).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?)
    }

    /// Runs `ringmain` as `docker exec` and `kubectl exec` would, with arguments that are separated by spaces.
    pub(super) fn exec(&self, host: &Host, line: &str) -> Outcome<String> {
        output(self.command(host)?.args(line.split(' ')))
    }

    fn command(&self, host: &Host) -> Outcome<Command> {
        let mut command = Command::new("nsenter");
        command.arg(format!("--net=/run/netns/{}", self.address)).current_dir(&host.scratch);
        command.args(["unshare", "--uts", "--mount", "sh", "-ec", ENTER, "sh", &self.hostname, &self.user]);
        // Unlike the released binary, test builds are linked dynamically.
        for path in ["/lib", "/lib64", "/proc", "/dev/null"].into_iter().filter(|it| Path::new(it).exists()) {
            command.args([path, path]);
        }
        command.args(["container-hosts", "/etc/hosts", "nsswitch.conf", "/etc/nsswitch.conf"]);
        if self.program.is_none() {
            command.arg(packaging("image/etc/ringmain")).arg("/etc/ringmain");
            request_container(&mut command);
        }
        command.arg(self.program.clone().map_or_else(std::env::current_exe, Ok)?);
        command.arg("/usr/local/bin/ringmain");
        for (source, point) in &self.mounts {
            command.arg(source).arg(point);
        }
        command.arg("--").envs(&self.variables);
        Ok(command)
    }
}

pub(super) fn terminate(process: &Child) -> Outcome {
    Ok(kill_process(Pid::from_child(process), Signal::TERM)?)
}
