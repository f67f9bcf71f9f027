//! Azure Blob Storage.

use object_store::azure::{AzureConfigKey, MicrosoftAzureBuilder};
use rustls::RootCertStore;

use crate::Credentials;
use crate::cloud::{Stores, no_retries};
use crate::http::Transport;
use crate::status::Provider;
use crate::variables::Variables;

const KEY: &str = "AZURE_STORAGE_ACCOUNT_KEY";
const SAS_TOKEN: &str = "AZURE_STORAGE_SAS_TOKEN";

pub(crate) static AZURE: Provider = Provider {
    endpoint: "AZURE_STORAGE_ENDPOINT",
    credential_endpoints: &["AZURE_AUTHORITY_HOST", "AZURE_MSI_ENDPOINT", "IDENTITY_ENDPOINT"],
    authorities: "SSL_CERT_FILE",
    keys: "AZURE_STORAGE_ACCOUNT_KEY or AZURE_STORAGE_SAS_TOKEN, and this host's clock",
    secrets: &[KEY, SAS_TOKEN],
    permissions: "check the key and the account's firewall, or assign the role Storage Blob Data Contributor",
    key_permissions: "allow the storage account to use it",
    listing: "<EnumerationResults",
    // Azurite does.
    may_ignore_start: true,
    lifecycle_rule: Some(|container, prefix| {
        format!(
            r#"{{"name":"ringmain","type":"Lifecycle","definition":{{"filters":{{"blobTypes":["blockBlob"],"prefixMatch":["{container}/{prefix}"]}},"actions":{{"version":{{"delete":{{"daysAfterCreationGreaterThan":7}}}}}}}}}}"#
        )
    }),
};

pub(crate) fn open(
    container: &str,
    variables: Variables<'_>,
    credentials: Credentials,
) -> Result<Stores, String> {
    let account = (variables.get("AZURE_STORAGE_ACCOUNT_NAME"))
        .filter(|name| name.bytes().all(|byte| byte.is_ascii_alphanumeric()))
        .ok_or("AZURE_STORAGE_ACCOUNT_NAME must be set to the name of the storage account")?;
    let endpoint =
        variables.get(AZURE.endpoint).unwrap_or_else(|| format!("https://{account}.blob.core.windows.net"));
    let (source, settings) = match credentials {
        Credentials::Keys if variables.get(SAS_TOKEN).is_some() => {
            ("sas_token", variables.settings(&[SAS_TOKEN], &[]))
        }
        Credentials::Keys => ("access_key", variables.settings(&[KEY], &[])),
        Credentials::Instance | Credentials::Container => {
            let required: &[&str] =
                if credentials == Credentials::Container { &["IDENTITY_ENDPOINT"] } else { &[] };
            ("managed_identity", variables.settings(required, &["AZURE_CLIENT_ID", "AZURE_MSI_ENDPOINT"]))
        }
        Credentials::WebIdentity => {
            let required = ["AZURE_FEDERATED_TOKEN_FILE", "AZURE_CLIENT_ID", "AZURE_TENANT_ID"];
            ("workload_identity", variables.settings(&required, &["AZURE_AUTHORITY_HOST"]))
        }
    };
    let builder = MicrosoftAzureBuilder::new()
        .with_account(account)
        .with_container_name(container)
        .with_http_connector(Transport::new(
            &AZURE,
            &endpoint,
            variables,
            credentials,
            RootCertStore::empty(),
        )?)
        .with_endpoint(endpoint.trim_end_matches('/').to_owned())
        .with_config(AzureConfigKey::CredentialType, source)
        .with_retry(no_retries());
    let store =
        settings?.into_iter().fold(builder, |builder, (key, value)| builder.with_config(key, value)).build();
    // The error could quote the key.
    Ok(vec![Box::new(
        store.map_err(|_| format!("{KEY} is not base64, or {SAS_TOKEN} is not a query string"))?,
    )])
}
