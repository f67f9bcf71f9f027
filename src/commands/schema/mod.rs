//! `ringmain schema …`: manages the subjects of the schema registry.

pub(crate) mod file;
mod import;

use clap::{Args, Subcommand};
use ringmain_admin::schemas::{encode, send};
use ringmain_client::Client;
use ringmain_schemas::Definition;
use ringmain_schemas::registry::Error;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use self::file::FileArguments;
use self::import::ImportArguments;
use crate::common::{BrokerArguments, Format};
use crate::failure::Failure;
use crate::output::{Table, write_document, write_text};
use crate::session::with_client;

/// The subcommands of `ringmain schema`.
#[derive(Debug, Subcommand)]
pub enum SchemaVerb {
    /// List the subjects with their latest versions, or the versions of one.
    #[command(
        after_help = "Examples:\n  ringmain schema list\n  ringmain schema list orders-value --deleted"
    )]
    List(ListArguments),
    /// Print a schema.
    #[command(after_help = "Examples:\n  ringmain schema get orders-value\n  ringmain schema get --id 7")]
    Get(GetArguments),
    /// Register a schema as a subject's next version, unless the subject has it.
    #[command(after_help = "Examples:\n  ringmain schema create orders-value order.avsc\n  \
                            ringmain schema create bills-value bill.proto --reference money.proto=money:1")]
    Create(FileArguments),
    /// Check whether a schema is compatible with a subject. The exit code is 1 if not.
    #[command(after_help = "Examples:\n  ringmain schema check orders-value order.avsc")]
    Check(FileArguments),
    /// Show or change the compatibility and the mode of a subject, or of the registry.
    #[command(
        after_help = "Examples:\n  ringmain schema configure orders-value --compatibility FULL\n  ringmain schema configure --mode READONLY"
    )]
    Configure(ConfigureArguments),
    /// Delete a subject or one of its versions. Their ids still resolve.
    #[command(
        after_help = "Examples:\n  ringmain schema delete orders-value 1\n  ringmain schema delete orders-value"
    )]
    Delete(DeleteArguments),
    /// Copy another registry, with its ids. Run it again to copy what has been added.
    #[command(after_help = "Examples:\n  ringmain schema import --from http://old-registry:8081")]
    Import(ImportArguments),
}

/// The arguments of `schema list`.
#[derive(Debug, Args)]
pub struct ListArguments {
    /// The subject.
    subject: Option<String>,
    /// Include what is soft-deleted.
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// The arguments of `schema get`.
#[derive(Debug, Args)]
pub struct GetArguments {
    /// The subject.
    #[arg(required_unless_present = "id")]
    subject: Option<String>,
    /// Its version [default: the latest].
    #[arg(value_name = "VERSION")]
    number: Option<u32>,
    /// The id that records have, in place of a subject.
    #[arg(long, conflicts_with = "subject")]
    id: Option<u32>,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// The arguments of `schema configure`.
#[derive(Debug, Args)]
pub struct ConfigureArguments {
    /// The subject [default: the whole registry].
    subject: Option<String>,
    /// BACKWARD, FORWARD or FULL, each also with _TRANSITIVE, or NONE.
    #[arg(long, value_name = "LEVEL")]
    compatibility: Option<String>,
    /// STRICT, or LENIENT to let JSON objects gain and lose optional properties.
    #[arg(long)]
    policy: Option<String>,
    /// READWRITE, READONLY or IMPORT.
    #[arg(long)]
    mode: Option<String>,
    /// Enter the mode IMPORT although there are versions.
    #[arg(long, requires = "mode")]
    force: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

/// The arguments of `schema delete`.
#[derive(Debug, Args)]
pub struct DeleteArguments {
    /// The subject.
    subject: String,
    /// Its version [default: all].
    #[arg(value_name = "VERSION")]
    number: Option<u32>,
    /// Remove what has been deleted before. Records that need its schemas can then no longer be read.
    #[arg(long)]
    permanent: bool,
    /// Confirm --permanent.
    #[arg(long, requires = "permanent")]
    yes: bool,
    #[command(flatten)]
    broker: BrokerArguments,
}

impl From<Error> for Failure {
    fn from(error: Error) -> Self {
        let code = match error.status() {
            403 => "not_permitted",
            404 => "not_found",
            409 => "incompatible_schema",
            400 | 422 => "invalid_request",
            _ => "unavailable",
        };
        Self::failed(code, error.message.replace(char::is_control, " "))
    }
}

pub(crate) async fn request<T: DeserializeOwned>(
    client: &Client,
    method: &str,
    target: String,
    body: Value,
) -> Result<T, Failure> {
    Ok(send(client, method, target, &body).await??)
}

pub(crate) async fn get<T: DeserializeOwned>(client: &Client, target: String) -> Result<T, Failure> {
    request(client, "GET", target, Value::Null).await
}

/// Fails with the reason if a subject would not take a schema.
pub(crate) async fn check(client: &Client, subject: &str, definition: &Definition) -> Result<Value, Failure> {
    let verdict: Value = request(
        client,
        "POST",
        format!("/compatibility/subjects/{}/versions?verbose=true", encode(subject)),
        json!(definition),
    )
    .await?;
    match verdict["messages"][0].as_str() {
        Some(problem) => Err(Error::new(409, problem).into()),
        None => Ok(verdict),
    }
}

/// Runs a `schema` subcommand. JSON output has the fields of the REST API.
pub fn run(verb: &SchemaVerb, format: Format) -> Result<(), Failure> {
    let broker = match verb {
        SchemaVerb::List(ListArguments { broker, .. })
        | SchemaVerb::Get(GetArguments { broker, .. })
        | SchemaVerb::Create(FileArguments { broker, .. })
        | SchemaVerb::Check(FileArguments { broker, .. })
        | SchemaVerb::Configure(ConfigureArguments { broker, .. })
        | SchemaVerb::Delete(DeleteArguments { broker, .. })
        | SchemaVerb::Import(ImportArguments { broker, .. }) => broker,
    };
    let (text, document) = with_client(broker, async |client| match verb {
        SchemaVerb::List(arguments) => list(&client, arguments).await,
        SchemaVerb::Get(GetArguments { subject, number, id, .. }) => {
            let version =
                number.map_or_else(|| "latest".to_owned(), |number| format!("{number}?deleted=true"));
            let of_subject =
                format!("/subjects/{}/versions/{version}", encode(subject.as_deref().unwrap_or_default()));
            let found: Value = get(&client, id.map_or(of_subject, |id| format!("/schemas/ids/{id}"))).await?;
            Ok((
                plain(&found["schema"]).replace(|it: char| it.is_control() && !it.is_whitespace(), " "),
                found,
            ))
        }
        SchemaVerb::Create(arguments) => {
            let created: Value = request(
                &client,
                "POST",
                format!("/subjects/{}/versions", encode(&arguments.subject)),
                json!(arguments.read()?),
            )
            .await?;
            Ok((
                format!(
                    "version {} of {} has the id {}",
                    created["version"], arguments.subject, created["id"]
                ),
                created,
            ))
        }
        SchemaVerb::Check(arguments) => {
            Ok(("compatible".to_owned(), check(&client, &arguments.subject, &arguments.read()?).await?))
        }
        SchemaVerb::Configure(arguments) => configure(&client, arguments).await,
        SchemaVerb::Delete(DeleteArguments { permanent: true, yes: false, .. }) => Err(Failure::usage(
            "records that need these schemas could never be read again, also those in the tier",
        )
        .hint("add --yes to go ahead")),
        SchemaVerb::Delete(DeleteArguments { subject, number, permanent, .. }) => {
            let version = number.map(|number| format!("/versions/{number}")).unwrap_or_default();
            let deleted: Value = request(
                &client,
                "DELETE",
                format!("/subjects/{}{version}?permanent={permanent}", encode(subject)),
                Value::Null,
            )
            .await?;
            let versions = if deleted.is_array() { deleted } else { json!([deleted]) };
            Ok((
                format!("deleted the versions {versions} of {subject}"),
                json!({ "subject": subject, "versions": versions }),
            ))
        }
        SchemaVerb::Import(arguments) => import::run(&client, arguments, format).await,
    })?;
    if format == Format::Json {
        write_document(&document)
    } else {
        write_text(&format!("{}\n", text.trim_end()))
    }
}

async fn list(
    client: &Client,
    ListArguments { subject, deleted, .. }: &ListArguments,
) -> Result<(String, Value), Failure> {
    let (prefix, is_all) = (encode(subject.as_deref().unwrap_or_default()), subject.is_none());
    let mut versions: Vec<Value> = get(
        client,
        format!("/schemas?withoutSchemas=true&deleted={deleted}&latestOnly={is_all}&subjectPrefix={prefix}"),
    )
    .await?;
    if let Some(subject) = subject {
        get::<Value>(client, format!("/subjects/{prefix}/versions?deleted={deleted}")).await?;
        versions.retain(|it| it["subject"] == *subject);
    }
    let mut table = Table::new(&["SUBJECT", "VERSION", "ID", "TYPE", "STATE"]);
    for it in &versions {
        let (kind, state) = (
            it["schemaType"].as_str().unwrap_or("AVRO"),
            if it["deleted"] == true { "deleted" } else { "live" },
        );
        table.row(vec![
            plain(&it["subject"]),
            plain(&it["version"]),
            plain(&it["id"]),
            kind.to_owned(),
            state.to_owned(),
        ]);
    }
    Ok((table.render(), json!({ "versions": versions })))
}

async fn configure(client: &Client, arguments: &ConfigureArguments) -> Result<(String, Value), Failure> {
    let ConfigureArguments { subject, compatibility, policy, mode, force, .. } = arguments;
    if subject.as_deref() == Some("") {
        return Err(Failure::usage("the subject is empty"));
    }
    let target = |kind| {
        format!(
            "/{kind}/{}?defaultToGlobal=true&force={force}",
            encode(subject.as_deref().unwrap_or_default())
        )
    };
    if compatibility.is_some() || policy.is_some() {
        request::<Value>(
            client,
            "PUT",
            target("config"),
            json!({ "compatibility": compatibility, "compatibilityPolicy": policy }),
        )
        .await?;
    }
    let mode: Value =
        request(client, if mode.is_some() { "PUT" } else { "GET" }, target("mode"), json!({ "mode": mode }))
            .await?;
    let mut config: Value = get(client, target("config")).await?;
    config["mode"] = mode["mode"].clone();
    let policy = config["compatibilityPolicy"].as_str().unwrap_or("STRICT");
    Ok((
        format!(
            "compatibility {}, policy {policy}, mode {}",
            plain(&config["compatibilityLevel"]),
            plain(&config["mode"])
        ),
        config,
    ))
}

fn plain(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}
