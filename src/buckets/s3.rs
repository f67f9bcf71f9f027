//! Amazon S3 and compatible stores.

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey, Checksum};
use ringmain_wire::pem::{self, Section};
use rustls::RootCertStore;
use rustls::pki_types::CertificateDer;

use crate::Credentials;
use crate::cloud::{Stores, no_retries};
use crate::http::Transport;
use crate::status::{Provider, is_region};
use crate::variables::Variables;

pub(crate) static S3: Provider = Provider {
    endpoint: "AWS_ENDPOINT_URL",
    credential_endpoints: &[
        "AWS_ENDPOINT_URL_STS",
        "AWS_EC2_METADATA_SERVICE_ENDPOINT",
        "AWS_CONTAINER_CREDENTIALS_FULL_URI",
    ],
    authorities: "AWS_CA_BUNDLE",
    keys: "AWS_ACCESS_KEY_ID, AWS_SECRET_ACCESS_KEY and AWS_SESSION_TOKEN",
    secrets: &["AWS_SECRET_ACCESS_KEY", "AWS_SESSION_TOKEN"],
    permissions: "allow s3:GetObject, s3:PutObject, s3:DeleteObject and s3:ListBucket",
    key_permissions: "allow kms:GenerateDataKey and kms:Decrypt on it",
    listing: "<ListBucketResult",
    may_ignore_start: false,
    lifecycle_rule: Some(|_, prefix| {
        format!(
            r#"{{"ID":"ringmain","Status":"Enabled","Filter":{{"Prefix":"{prefix}"}},"NoncurrentVersionExpiration":{{"NoncurrentDays":7}},"Expiration":{{"ExpiredObjectDeleteMarker":true}}}}"#
        )
    }),
};

pub(crate) fn open(
    bucket: &str,
    variables: Variables<'_>,
    credentials: Credentials,
) -> Result<Stores, String> {
    let region =
        variables.first_of(&["AWS_REGION", "AWS_DEFAULT_REGION"]).unwrap_or_else(|| "us-east-1".to_owned());
    if !is_region(&region) {
        return Err("AWS_REGION must be a name such as eu-west-1".to_owned());
    }
    let domain = if region.starts_with("cn-") { "amazonaws.com.cn" } else { "amazonaws.com" };
    let mut endpoint = (variables.first_of(&["AWS_ENDPOINT_URL_S3", "AWS_ENDPOINT_URL", "AWS_ENDPOINT"]))
        .unwrap_or_else(|| format!("https://s3.{region}.{domain}"));
    let is_virtual_hosted = variables.get("AWS_VIRTUAL_HOSTED_STYLE_REQUEST").map_or(Ok(false), |value| {
        value
            .to_ascii_lowercase()
            .parse()
            .map_err(|_| "AWS_VIRTUAL_HOSTED_STYLE_REQUEST must be true or false")
    })?;
    let subdomain = format!("://{bucket}.");
    if is_virtual_hosted && !endpoint.contains(&subdomain) {
        endpoint = endpoint.replacen("://", &subdomain, 1);
    }
    let transport = Transport::new(&S3, &endpoint, variables, credentials, extra_roots(variables)?)?;
    let builder = AmazonS3Builder::new()
        .with_bucket_name(bucket)
        .with_config(
            AmazonS3ConfigKey::StsEndpoint,
            variables.get("AWS_ENDPOINT_URL_STS").unwrap_or_else(|| format!("https://sts.{region}.{domain}")),
        )
        .with_region(region)
        .with_endpoint(endpoint.trim_end_matches('/'))
        .with_virtual_hosted_style_request(is_virtual_hosted)
        .with_http_connector(transport)
        .with_disable_bulk_delete(true)
        .with_retry(no_retries());
    let builder = credential_settings(variables, credentials)?
        .into_iter()
        .fold(builder, |builder, (key, value)| builder.with_config(key, value));
    // Object Lock requires a checksum, and some compatible stores refuse one. It costs nothing, because the signature has it too.
    let checked = builder
        .clone()
        .with_checksum_algorithm(Checksum::SHA256)
        .build()
        .map_err(|cause| cause.to_string())?;
    let plain =
        builder.with_credentials(checked.credentials().clone()).build().map_err(|cause| cause.to_string())?;
    Ok(vec![Box::new(checked), Box::new(plain)])
}

/// Configures exactly the chosen source. If its variables were incomplete, the builder would fall back to the instance's role.
fn credential_settings(
    variables: Variables<'_>,
    credentials: Credentials,
) -> Result<Vec<(AmazonS3ConfigKey, String)>, String> {
    const RELATIVE_URI: &str = "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI";
    match credentials {
        Credentials::Keys => {
            variables.settings(&["AWS_ACCESS_KEY_ID", "AWS_SECRET_ACCESS_KEY"], &["AWS_SESSION_TOKEN"])
        }
        Credentials::Instance => {
            let endpoint = variables.get("AWS_EC2_METADATA_SERVICE_ENDPOINT");
            Ok(Vec::from_iter(
                endpoint
                    .map(|url| (AmazonS3ConfigKey::MetadataEndpoint, url.trim_end_matches('/').to_owned())),
            ))
        }
        Credentials::Container if variables.get(RELATIVE_URI).is_some() => {
            variables.settings(&[RELATIVE_URI], &[])
        }
        Credentials::Container => variables
            .settings(&["AWS_CONTAINER_CREDENTIALS_FULL_URI", "AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE"], &[]),
        Credentials::WebIdentity => {
            variables.settings(&["AWS_WEB_IDENTITY_TOKEN_FILE", "AWS_ROLE_ARN"], &["AWS_ROLE_SESSION_NAME"])
        }
    }
}

fn extra_roots(variables: Variables<'_>) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    let Some(path) = variables.get("AWS_CA_BUNDLE") else { return Ok(roots) };
    let file = std::fs::read(&path).map_err(|cause| format!("AWS_CA_BUNDLE: cannot read {path}: {cause}"))?;
    let sections = pem::sections(&file).map_err(|problem| format!("AWS_CA_BUNDLE: {path}: {problem}"))?;
    let certificates = sections.into_iter().filter(Section::is_certificate);
    roots.add_parsable_certificates(certificates.map(|section| CertificateDer::from(section.der)));
    if roots.is_empty() { Err(format!("AWS_CA_BUNDLE: {path} has no PEM certificate")) } else { Ok(roots) }
}
