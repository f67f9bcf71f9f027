//! The settings for exporting trace spans.

use std::path::Path;

use ringmain_commands::failure::Failure;
use ringmain_server::serve::{TraceSettings, TraceVariables};

use crate::cli::config::{self, Values, keys};

/// Returns the collector settings, if a collector is configured. Reads the files that they name.
pub(super) fn of(values: &Values) -> Result<Option<TraceSettings>, Failure> {
    let mut variables = TraceVariables::new(config::variables());
    let settings = resolve(values, &mut variables)?;
    for warning in variables.warnings {
        tracing::warn!("{warning}");
    }
    Ok(settings)
}

/// Describes the effects of the `OTEL_*` variables, which the settings do not show.
pub(in crate::cli) fn notes(
    values: &Values,
    environment: impl IntoIterator<Item = (String, String)>,
) -> Vec<String> {
    let mut variables = TraceVariables::new(environment);
    // Only the broker's own settings cause errors, and `of` reports those.
    let enabled =
        resolve(values, &mut variables).ok().flatten().filter(|_| !values.is_set(keys::TRACES.name));
    enabled.iter().map(enabled_message).chain(variables.warnings).collect()
}

fn enabled_message(settings: &TraceSettings) -> String {
    format!(
        "spans are exported to {} because of OTEL_* variables; --traces off disables this",
        settings.origin()
    )
}

fn resolve(values: &Values, variables: &mut TraceVariables) -> Result<Option<TraceSettings>, Failure> {
    match combine(values, variables) {
        // A broker that starts without the variables must also start with them.
        Err(failure) if !values.is_set(keys::TRACES.name) => {
            variables.warnings.push(format!("no spans are exported: {}", failure.text()));
            Ok(None)
        }
        combined => combined,
    }
}

/// Combines the broker's settings with the variables, over which they take precedence.
fn combine(values: &Values, variables: &mut TraceVariables) -> Result<Option<TraceSettings>, Failure> {
    let wrong = |name| move |problem| Failure::usage(format!("{}: {problem}", values.spoken(name)));
    let authorities = values.text(keys::TRACES_CA.name).map(Path::new);
    let settings = match values.text(keys::TRACES.name) {
        _ if !values.is_set(keys::TRACES.name) => variables.settings(authorities).map_err(Failure::usage)?,
        None | Some("off") => None,
        Some(url) => {
            TraceSettings::split(url).map_err(wrong(keys::TRACES.name))?;
            let blamed = if authorities.is_some() { keys::TRACES_CA.name } else { keys::TRACES.name };
            Some(variables.settings_for(url, authorities).map_err(wrong(blamed))?)
        }
    };
    let Some(settings) = settings else { return Ok(None) };
    let settings =
        settings.with_rate(values.get(keys::TRACES_RATE)?).map_err(wrong(keys::TRACES_RATE.name))?;
    Ok(Some(match values.text(keys::TRACES_HEADERS_FILE.name) {
        // The file may hold the credentials for another collector than the one that a platform injects.
        Some(_) if !values.is_set(keys::TRACES.name) => {
            return Err(wrong(keys::TRACES_HEADERS_FILE.name)(
                "these headers are sent only to a collector that --traces names".to_owned(),
            ));
        }
        Some(file) => {
            settings.with_headers_file(Path::new(file)).map_err(wrong(keys::TRACES_HEADERS_FILE.name))?
        }
        None => settings,
    }))
}

/// Logs what an operator may not expect of the export.
pub(super) fn announce(settings: &TraceSettings, values: &Values) {
    let collector = settings.origin();
    if !values.is_set(keys::TRACES.name) {
        tracing::info!("{}", enabled_message(settings));
    }
    if settings.exposes_headers() {
        tracing::warn!(
            "anyone on the network path to the collector at {collector} can read the headers sent to it; use https"
        );
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the collector and the number of warnings, for an environment that has an endpoint and one more variable.
    fn outcome(flags: &[(&'static str, &str)], variable: (&str, &str)) -> (String, usize) {
        let flags = flags.iter().map(|&(name, value)| (name, value.to_owned())).collect();
        let values = Values::resolve(&flags, std::iter::empty(), None).unwrap();
        let environment = [("OTEL_EXPORTER_OTLP_ENDPOINT", "http://a"), variable];
        let mut variables =
            TraceVariables::new(environment.map(|(name, value)| (name.to_owned(), value.to_owned())));
        let settings = resolve(&values, &mut variables).unwrap();
        (settings.map(|settings| settings.origin()).unwrap_or_default(), variables.warnings.len())
    }

    #[test]
    fn notes_describe_the_export_and_a_headers_file_never_reaches_an_injected_collector() {
        let noted = |flags: &[(&'static str, &str)]| {
            let flags = flags.iter().map(|&(name, value)| (name, value.to_owned())).collect();
            let values = Values::resolve(&flags, std::iter::empty(), None).unwrap();
            notes(&values, [("OTEL_EXPORTER_OTLP_ENDPOINT".to_owned(), "http://a/secret".to_owned())])
                .concat()
        };
        assert!(noted(&[]).starts_with("spans are exported to http://a because"));
        assert_eq!(noted(&[(keys::TRACES.name, "off")]), "");
        let refused = noted(&[(keys::TRACES_HEADERS_FILE.name, "/dev/null")]);
        assert!(refused.starts_with("no spans") && refused.ends_with("--traces names"), "{refused}");
    }

    #[test]
    fn flags_win_and_variables_never_stop_a_broker() {
        let (name, grpc) = (("OTEL_SERVICE_NAME", "shop"), ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"));
        assert_eq!(outcome(&[], name), ("http://a".to_owned(), 0));
        assert_eq!(outcome(&[(keys::TRACES.name, "off")], name), (String::new(), 0));
        assert_eq!(
            outcome(&[(keys::TRACES.name, "http://b")], ("OTEL_SDK_DISABLED", "true")),
            ("http://b".to_owned(), 1)
        );
        assert_eq!(outcome(&[(keys::TRACES.name, "http://a")], grpc), ("http://a".to_owned(), 1));
        assert_eq!(outcome(&[], grpc), (String::new(), 1));
        assert_eq!(outcome(&[], ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "a:4317")), (String::new(), 1));
        assert_eq!(outcome(&[(keys::TRACES_HEADERS_FILE.name, "/nonexistent")], name), (String::new(), 1));
    }
}
