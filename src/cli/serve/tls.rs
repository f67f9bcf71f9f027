//! The TLS flags and settings of a broker.

use crate::cli::config::keys::deployment::{ADVERTISE_TLS, parse_node_id};
use crate::cli::config::keys::security::TLS_CRL;
use clap::Args;
use ringmain_access::login::Demand;
use ringmain_commands::clock::now;
use ringmain_commands::failure::{EXIT_FAILED, Failure};
use ringmain_server::boot::disk::stored_node;
use ringmain_tls::{Tls, TlsSettings, certified_node};
use ringmain_wire::ids::NodeId;

use super::checked;
use crate::cli::config::Values;
use crate::cli::config::addresses::parse_address_or_off;
use crate::cli::config::keys::{find, parse_demand, parse_path, parse_tls};

#[derive(Debug, Args)]
#[command(next_help_heading = "TLS")]
pub(super) struct TlsArguments {
    /// Certificate chain of this node, its own certificate first: PEM, or PKCS12 with the key. With it, the ports for native clients, HTTP
    /// and other nodes also accept TLS.
    #[arg(long, value_name = "FILE", value_parser = checked("listen.tls_cert"))]
    tls_cert: Option<String>,
    /// Private key of the certificate.
    #[arg(long, value_name = "FILE", value_parser = checked("listen.tls_key"))]
    tls_key: Option<String>,
    /// File whose first line is the password of the key.
    #[arg(long, value_name = "FILE", value_parser = checked("listen.tls_password_file"))]
    tls_password_file: Option<String>,
    /// Certificate authorities, one of which must have issued each TLS client's certificate.
    #[arg(long, value_name = "FILE", value_parser = checked("listen.tls_client_ca"))]
    tls_client_ca: Option<String>,
    /// Certificate authorities for node certificates; if set, nodes connect to each other with TLS.
    #[arg(long, value_name = "FILE", value_parser = checked("listen.tls_node_ca"))]
    tls_node_ca: Option<String>,
    /// Revocation lists of the client and node authorities: PEM, or one as DER.
    #[arg(long, value_name = "FILE", value_parser = checked(TLS_CRL.name))]
    tls_crl: Option<String>,
    /// Rules that map a client certificate to a user, as in ssl.principal.mapping.rules [default: the certificate's whole name].
    #[arg(long, value_name = "RULE,…", value_parser = checked("listen.tls_user_rules"))]
    tls_user_rules: Option<String>,
    /// With required, the ports that accept TLS reject plaintext [default: optional].
    #[arg(long, value_name = "optional|required", value_parser = checked("listen.tls"))]
    tls: Option<String>,
    /// Where Kafka clients connect with TLS [default: 127.0.0.1:9093 with --tls-cert, or any port where that is taken].
    #[arg(long, value_name = "ADDR|off", value_parser = checked("listen.kafka_tls"))]
    kafka_tls: Option<String>,
}

impl TlsArguments {
    /// Returns the flag values, each with the name of its setting.
    pub(super) const fn flags(&self) -> [(&'static str, &Option<String>); 9] {
        [
            ("listen.tls_cert", &self.tls_cert),
            ("listen.tls_key", &self.tls_key),
            ("listen.tls_password_file", &self.tls_password_file),
            ("listen.tls_client_ca", &self.tls_client_ca),
            ("listen.tls_node_ca", &self.tls_node_ca),
            (TLS_CRL.name, &self.tls_crl),
            ("listen.tls_user_rules", &self.tls_user_rules),
            ("listen.tls", &self.tls),
            ("listen.kafka_tls", &self.kafka_tls),
        ]
    }
}

/// Returns the TLS settings, or `None` if no certificate is configured.
///
/// # Errors
/// Returns an error if a setting needs a certificate and there is none.
pub(super) fn of(values: &Values) -> Result<Option<TlsSettings>, Failure> {
    let path = |name| values.text(name).map(|_| values.get(name, parse_path)).transpose();
    let Some(certificate) = path("listen.tls_cert")? else {
        return match setting_needing_certificate(values)? {
            Some(name) => Err(Failure::usage(format!("{}: there is no certificate", values.spoken(name)))
                .hint("name one with --tls-cert; `ringmain generate certificates` makes some for a try")),
            None => Ok(None),
        };
    };
    let mut settings = TlsSettings::new(certificate);
    settings.key = path("listen.tls_key")?;
    settings.password = path("listen.tls_password_file")?;
    settings.client_authorities = path("listen.tls_client_ca")?;
    settings.node_authorities = path("listen.tls_node_ca")?;
    settings.revocation_lists = path(TLS_CRL.name)?;
    if settings.revocation_lists.is_some()
        && settings.client_authorities.is_none()
        && settings.node_authorities.is_none()
    {
        let message = format!("{}: nobody is asked for a certificate", values.spoken(TLS_CRL.name));
        return Err(Failure::usage(message).hint("name the authority with --tls-client-ca or --tls-node-ca"));
    }
    settings.is_required = values.get("listen.tls", parse_tls)?;
    Ok(Some(settings))
}

/// Checks that a cluster node can connect to its peers with these settings.
///
/// # Errors
/// Returns an error if TLS is required but no certificate authority for nodes is configured.
pub(super) fn check_nodes(values: &Values) -> Result<(), Failure> {
    let is_stuck = of(values)?.is_some_and(|tls| tls.is_required && tls.node_authorities.is_none());
    if !is_stuck {
        return Ok(());
    }
    let message =
        format!("{} required: nothing says whose certificates other nodes have", values.spoken("listen.tls"));
    Err(Failure::usage(message).hint("name the authority of those with --tls-node-ca"))
}

/// Returns a warning if the plaintext Kafka port stays open while the other ports require TLS.
pub(super) fn warning(values: &Values) -> Result<Option<String>, Failure> {
    let is_required = of(values)?.is_some_and(|tls| tls.is_required);
    let kafka = values.get("listen.kafka", parse_address_or_off)?.filter(|_| is_required);
    let spoken = values.spoken("listen.kafka");
    Ok(kafka.map(|kafka| {
        format!("{spoken} {kafka}: Kafka clients still connect there without TLS; --kafka off closes it")
    }))
}

/// Returns a warning if HTTP clients could send their passwords over the network in plaintext.
pub(super) fn password_warning(values: &Values) -> Result<Option<String>, Failure> {
    let is_required = of(values)?.is_some_and(|tls| tls.is_required);
    let has_logins = values.get("listen.auth", parse_demand)? != Demand::Off;
    let http = values.get("listen.http", parse_address_or_off)?;
    let http = http.filter(|http| has_logins && !is_required && !http.ip().is_loopback());
    let spoken = values.spoken("listen.http");
    Ok(http.map(|http| {
        format!("{spoken} {http}: passwords that come there without TLS can be read on the way; --tls required takes none")
    }))
}

/// Returns the node id: the configured one, else the one in the certificate, else the one in the data directory. The certificate is not
/// consulted if `node.peers` is set.
///
/// # Errors
/// Returns an error if a setting is invalid.
pub(super) fn node(values: &Values) -> Result<NodeId, Failure> {
    if values.is_set("node.id") {
        return values.get("node.id", parse_node_id);
    }
    let stored = stored_node(&values.get("node.data_dir", parse_path)?);
    let certified = of(values)?.filter(|_| values.text("node.peers").is_none());
    let certified = certified.and_then(|settings| certified_node(&settings, now()));
    certified.or(stored).map_or_else(|| values.get("node.id", parse_node_id), Ok)
}

/// Checks that the TLS files are usable on this host at the current time.
///
/// # Errors
/// Returns an error that names the file and its problem.
pub(super) fn check(values: &Values, node: NodeId) -> Result<(), Failure> {
    let Some(settings) = of(values)? else { return Ok(()) };
    let loaded = Tls::load(&settings, node, now());
    loaded.map(drop).map_err(|error| Failure::from_message(EXIT_FAILED, "certificates", &error.to_string()))
}

/// Returns the name of a configured setting that has no effect without a certificate.
fn setting_needing_certificate(values: &Values) -> Result<Option<&'static str>, Failure> {
    let files = [
        "listen.tls_key",
        "listen.tls_password_file",
        "listen.tls_client_ca",
        "listen.tls_node_ca",
        TLS_CRL.name,
    ];
    if let Some(name) = files.into_iter().find(|name| values.text(name).is_some()) {
        return Ok(Some(name));
    }
    if values.get("listen.tls", parse_tls)? {
        return Ok(Some("listen.tls"));
    }
    if values.text(ADVERTISE_TLS.name).is_some() {
        return Ok(Some(ADVERTISE_TLS.name));
    }
    // Compare with the default, which a generated configuration file also lists.
    let is_other = find("listen.kafka_tls").is_some_and(|key| values.text(key.name) != Some(key.default));
    let is_kafka_tls_requested = is_other && values.get("listen.kafka_tls", parse_address_or_off)?.is_some();
    Ok(is_kafka_tls_requested.then_some("listen.kafka_tls"))
}

/// Which connections must present a certificate before they may do anything.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct CertificateRequirements {
    /// Clients on the ports that also accept plaintext unless TLS is required.
    pub(super) clients: bool,
    /// Kafka clients with TLS.
    pub(super) kafka_tls: bool,
    /// Other nodes.
    pub(super) nodes: bool,
}

impl CertificateRequirements {
    /// Derives the requirements from the settings.
    ///
    /// # Errors
    /// As [`of`].
    pub(super) fn of(values: &Values) -> Result<Self, Failure> {
        let Some(settings) = of(values)? else { return Ok(Self::default()) };
        let requires_client_certificate = settings.client_authorities.is_some();
        Ok(Self {
            clients: requires_client_certificate && settings.is_required,
            kafka_tls: requires_client_certificate,
            nodes: settings.node_authorities.is_some() && settings.is_required,
        })
    }
}
