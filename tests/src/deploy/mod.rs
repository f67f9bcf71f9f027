//! Tests the Helm chart and the Compose files without a container engine.
//!
//! Helm, Compose's parser and the Kubernetes control plane are the real programs. This module takes the place of what runs containers and
//! connects them. Each scenario has its own network, mount and PID namespaces, so it reaches nothing else and leaves no process behind.

mod chart;
mod compose;
mod container;
mod control_plane;
mod host;
mod kafka;
mod kubelet;
mod pod;
mod release;
mod values;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use clap::{Parser, ValueEnum};
use ringmain_tests::interop::install::deploy_tools;
use ringmain_tests::outcome::{Outcome, ensure};
use ringmain_tests::process::scratch_root;
use ringmain_tests::skip::skip;
use serde_json::Value;

use crate::failover::{Sweeper, obstacle};
use host::Host;

/// Runs the Helm chart and the Compose files in network namespaces. Needs root.
#[derive(Debug, Parser)]
pub struct Options {
    /// The scenarios to run [default: all].
    scenarios: Vec<Scenario>,
    /// The `ringmain` binary that rolling upgrades start from [default: this build].
    #[arg(long)]
    old: Option<PathBuf>,
    /// The working directory of a scenario that is already in its namespaces.
    #[arg(long, hide = true, requires = "tools")]
    inside: Option<PathBuf>,
    /// The directory with Helm and the other programs.
    #[arg(long, hide = true)]
    tools: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum Scenario {
    /// The image's defaults and both Compose files, from the host and from another container.
    Compose,
    /// What the chart renders for values that the other scenarios do not install.
    Values,
    /// The chart's refusals, one node that grows to three and switches to TLS, and five that start in reverse order.
    Sizes,
    /// An upgrade, restarts, lost volumes and scaling under load.
    Plain,
    /// Restarts, lost volumes and scaling under load, with TLS, authentication and node ports.
    Secure,
    /// An upgrade under load, with a certificate secret and a load balancer for each pod.
    SecureUpgrade,
}

/// Runs the scenarios.
///
/// # Errors
/// Fails at the first check that does not hold.
pub fn run(options: &Options) -> Outcome {
    let old = options.old.as_ref().map(fs::canonicalize).transpose()?;
    if let (Some(scratch), Some(tools), [scenario]) = (&options.inside, &options.tools, &*options.scenarios) {
        let host = Host::new(scratch, tools, old)?;
        return match scenario {
            Scenario::Compose => compose::run(&host),
            Scenario::Values => values::run(&host),
            Scenario::Sizes => chart::sizes(&host),
            Scenario::Plain => chart::plain(&host),
            Scenario::Secure => chart::secure(&host),
            Scenario::SecureUpgrade => chart::secure_upgrade(&host),
        };
    }
    if let Some(why) = obstacle() {
        skip("deploy", &why);
        return Ok(());
    }
    let tools = deploy_tools()?;
    let chosen = if options.scenarios.is_empty() { Scenario::value_variants() } else { &options.scenarios };
    for scenario in chosen.iter().filter_map(Scenario::to_possible_value) {
        println!("{}", scenario.get_name());
        isolate(scenario.get_name(), &tools, old.as_deref())?;
    }
    Ok(())
}

/// Runs this program again for one scenario, as the first process of new namespaces. Keeps the logs if it fails.
fn isolate(scenario: &str, tools: &Path, old: Option<&Path>) -> Outcome {
    let scratch = tempfile::Builder::new().prefix("deploy-").tempdir_in(scratch_root()?)?;
    let _sweeper = Sweeper::removing(scratch.path())?;
    let logs = tempfile::Builder::new().prefix("deploy-logs-").tempdir()?;
    std::os::unix::fs::symlink(logs.path(), scratch.path().join("logs"))?;
    let mut command = Command::new("setpriv");
    command.args("--pdeathsig KILL unshare --net --mount --pid --kill-child --mount-proc".split(' '));
    command.arg(std::env::current_exe()?).args(["deploy", scenario]);
    command.arg("--inside").arg(scratch.path()).arg("--tools").arg(tools);
    if let Some(old) = old {
        command.arg("--old").arg(old);
    }
    // Proxies and Kubernetes settings of the caller must not apply.
    command.env_clear().env("PATH", container::PATH).env("HOME", scratch.path());
    ensure(command.status()?.success(), || {
        format!("{scenario} failed; the logs are in {}", logs.keep().display())
    })
}

/// Returns the path of a file in `packaging/`.
fn packaging(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../packaging").join(path)
}

/// Runs a command and returns its output. A failure includes all that it printed.
fn output(command: &mut Command) -> Outcome<String> {
    let name = command.get_program().to_owned();
    let done = command.stdin(Stdio::null()).output().map_err(|error| format!("{name:?}: {error}"))?;
    let [out, errors] = [&done.stdout, &done.stderr].map(|bytes| String::from_utf8_lossy(bytes));
    ensure(done.status.success(), || {
        let arguments: Vec<_> = command.get_args().map(|argument| argument.to_string_lossy()).collect();
        let last = &arguments[arguments.len().saturating_sub(12)..];
        format!("{name:?} … {}: {}\n{out}{errors}", last.join(" "), done.status)
    })?;
    Ok(out.into_owned())
}

/// Returns a JSON string's text, or "" for an absent field.
fn text(value: &Value) -> &str {
    value.as_str().unwrap_or_default()
}

/// Returns a JSON array's items, or none for an absent field.
fn items(value: &Value) -> &[Value] {
    value.as_array().map_or(&[], Vec::as_slice)
}
