//! `ringmain generate …`: generates monitoring configuration, TLS certificates, systemd instances and man pages.

mod certificates;
mod dashboard;
mod instances;
mod man;

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use ringmain_commands::common::Format;
use ringmain_commands::failure::Failure;
use ringmain_commands::output::write_text;

use self::certificates::CertificatesArguments;
use self::instances::InstancesArguments;
use self::man::ManArguments;

const RULES: &str = include_str!("rules.yaml");

#[derive(Debug, Subcommand)]
pub(super) enum GenerateVerb {
    /// Print a dashboard for Grafana.
    #[command(after_help = "Example:\n  ringmain generate grafana-dashboard > ringmain.json")]
    GrafanaDashboard,
    /// Print alerting rules for Prometheus.
    #[command(after_help = "Example:\n  ringmain generate prometheus-rules > ringmain-rules.yaml")]
    PrometheusRules,
    /// Print a Prometheus configuration that scrapes brokers.
    PrometheusConfig(ConfigArguments),
    /// Write certificates and keys for TLS.
    Certificates(CertificatesArguments),
    /// Write the settings of one node for each disk of this host, for ringmain@.service.
    Instances(InstancesArguments),
    /// Write a man page for each command.
    Man(ManArguments),
}

#[derive(Debug, Args)]
#[command(after_help = "Example:\n  ringmain generate prometheus-config 10.0.0.1:8080 10.0.0.2:8080")]
pub(super) struct ConfigArguments {
    /// HTTP addresses of the brokers.
    #[arg(value_name = "ADDR", default_value = "127.0.0.1:8080", value_parser = parse_target)]
    targets: Vec<String>,
    /// Scrape over TLS, trusting the certificate authority in this file.
    #[arg(long, value_name = "FILE")]
    ca: Option<PathBuf>,
    /// User name with which Prometheus authenticates.
    #[arg(long, value_name = "NAME", requires = "password_file")]
    user: Option<String>,
    /// File on the Prometheus host that contains this user's password.
    #[arg(long, value_name = "FILE", requires = "user")]
    password_file: Option<PathBuf>,
}

/// Runs a `generate` subcommand.
pub(super) fn run(verb: &GenerateVerb, format: Format) -> Result<(), Failure> {
    match verb {
        GenerateVerb::GrafanaDashboard => write_text(&dashboard::text()),
        GenerateVerb::PrometheusRules => write_text(RULES),
        GenerateVerb::PrometheusConfig(arguments) => write_text(&scrape_config(arguments)),
        GenerateVerb::Certificates(arguments) => certificates::run(arguments, format),
        GenerateVerb::Instances(arguments) => instances::run(arguments, format),
        GenerateVerb::Man(arguments) => man::run(arguments),
    }
}

fn scrape_config(ConfigArguments { targets, ca, user, password_file }: &ConfigArguments) -> String {
    // Otherwise every node would report all topics and groups of the cluster, and third-party dashboards would sum the duplicates.
    let once = if targets.len() > 1 { "    params:\n      cluster: [once]\n" } else { "" };
    // A JSON string is also a valid YAML string.
    let path = |path: &Path| serde_json::Value::from(path.to_string_lossy());
    let tls = ca.as_deref().map_or_else(String::new, |ca| {
        format!("    scheme: https\n    tls_config:\n      ca_file: {}\n", path(ca))
    });
    let login = user.as_deref().zip(password_file.as_deref()).map_or_else(String::new, |(user, file)| {
        let user = serde_json::Value::from(user);
        format!("    basic_auth:\n      username: {user}\n      password_file: {}\n", path(file))
    });
    format!(
        "rule_files:\n  - ringmain-rules.yaml\nscrape_configs:\n  - job_name: ringmain\n{once}{tls}{login}    static_configs:\n      \
         - targets: [{}]\n",
        targets.iter().map(|target| format!("\"{target}\"")).collect::<Vec<_>>().join(", ")
    )
}

/// Parses a host and port, accepting only characters that need no escaping in the output.
fn parse_target(text: &str) -> Result<String, String> {
    let is_plain =
        text.chars().all(|envelope| envelope.is_ascii_alphanumeric() || "-._:[]".contains(envelope));
    let port = text.rsplit_once(':').and_then(|(host, port)| (!host.is_empty()).then_some(port));
    match port.map(str::parse::<u16>) {
        Some(Ok(_)) if is_plain => Ok(text.to_owned()),
        _ => Err("expected a host and a port, as in 127.0.0.1:8080".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use clap::Parser;

    use super::*;
    use crate::cli::arguments::Arguments;

    #[test]
    fn every_alert_says_what_to_do_with_commands_that_exist() {
        let count = |key: &str| RULES.matches(key).count();
        let alerts = count("- alert: ");
        assert_eq!([count(" summary: "), count(" description: ")], [alerts; 2]);
        let quoted = RULES.split('`').skip(1).step_by(2);
        for command in quoted.filter(|quoted| quoted.starts_with("ringmain ")) {
            let line = command.replace("{{ $labels.consumergroup }}", "billing");
            let line = line.replace("{{ $labels.group }}", "billing");
            let parsed = Arguments::try_parse_from(line.split(' '));
            assert!(parsed.is_ok(), "{command}");
        }
    }

    #[test]
    fn the_main_alerts_have_their_limits_and_a_panel_each() {
        let dashboard = dashboard::text();
        for (metric, limit) in [
            ("ringmain_partitions_under_replicated", ") > 0\n        for: 5m\n"),
            ("ringmain_partitions_without_leader", ") > 0\n        for: 1m\n"),
            ("kafka_consumergroup_lag", ")) > 10000\n        for: 5m\n"),
            ("ringmain_storage_disk_total_bytes", " > 0.8\n        for: 5m\n"),
            ("ringmain_copies_left_sync_total", "[30m])) > 5\n"),
        ] {
            assert!(RULES.contains(&format!("{metric}{limit}")), "no rule for {metric}");
            assert!(dashboard.contains(metric), "no panel for {metric}");
        }
    }

    #[test]
    fn what_every_node_of_a_cluster_reports_is_not_added_up() {
        for text in [RULES, dashboard::text().as_str()] {
            let reported_by_all = ["(kafka_", "(ringmain_topic_"].map(|name| text.match_indices(name));
            for (position, _) in reported_by_all.into_iter().flatten() {
                let before = &text[..position];
                let summed = before.rfind("sum by").max(before.rfind("sum("));
                // Each node counts only its own traffic.
                let is_own = ["(ringmain_topic_produced_", "(ringmain_topic_fetched_"]
                    .iter()
                    .any(|name| text[position..].starts_with(name));
                assert_eq!(before.rfind("max by") < summed, is_own, "{}", &text[position..]);
            }
        }
    }

    #[test]
    fn targets_are_hosts_with_ports() {
        let targets =
            ["127.0.0.1:8080", "[::1]:8080", "broker-1.example:80"].map(|text| parse_target(text).unwrap());
        let config = |targets: &[String], ca: Option<&str>| {
            let (targets, ca) = (targets.to_vec(), ca.map(PathBuf::from));
            scrape_config(&ConfigArguments { targets, ca, user: None, password_file: None })
        };
        assert!(
            config(&targets, None).contains("[\"127.0.0.1:8080\", \"[::1]:8080\", \"broker-1.example:80\"]")
        );
        let one = config(&targets[..1], None);
        assert!(!one.contains("once") && config(&targets, None).contains("cluster: [once]"));
        let with_tls = config(&targets, Some("/etc/ca.pem"));
        assert!(!one.contains("https") && with_tls.contains("scheme: https"), "{with_tls}");
        assert!(with_tls.contains("ca_file: \"/etc/ca.pem\"\n"), "{with_tls}");
        let (user, password_file) =
            (Some("a: b".to_owned()), Some("/etc/prometheus/ringmain.password".into()));
        let with_login =
            scrape_config(&ConfigArguments { targets: targets.to_vec(), ca: None, user, password_file });
        let login = "    basic_auth:\n      username: \"a: b\"\n      password_file: \"/etc/prometheus/ringmain.password\"\n";
        assert!(with_login.contains(login) && !one.contains("basic_auth"), "{with_login}");
        for wrong in ["broker", "a:b", ":1", "a\"b:1", "http://a:1"] {
            assert!(parse_target(wrong).is_err(), "{wrong}");
        }
    }
}
