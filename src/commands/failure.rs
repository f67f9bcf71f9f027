//! Command failures: their messages, output formats and exit codes.

use std::io::{self, IsTerminal, Write};
use std::process::ExitCode;

use ringmain_admin::error::AdminError;
use ringmain_client::driver::PORT_DEFAULT;
use ringmain_client::{ClientError, Endpoint, TransactionErrorCode};
use ringmain_wire::native::errors::ErrorCode;
use serde::Serialize;

use super::encryption;
use crate::common::Format;

/// Exit code of a command that failed.
pub const EXIT_FAILED: u8 = 1;
/// Exit code of a usage error.
pub const EXIT_USAGE: u8 = 2;

/// Why a command ends early.
#[derive(Debug, PartialEq, Eq)]
pub enum Failure {
    /// The reader of stdout is gone. This is neither reported nor treated as a failure.
    StdoutClosed,
    /// The command failed.
    Reported(Reported),
}

/// A failure as it is shown to the user.
#[derive(Debug, PartialEq, Eq)]
pub struct Reported {
    exit: u8,
    code: String,
    message: String,
    hint: Option<String>,
}

impl Failure {
    /// Creates the failure of a valid command. `code` is a stable name in snake_case.
    pub fn failed(code: &str, message: impl Into<String>) -> Self {
        Self::with_exit(EXIT_FAILED, code, message)
    }

    /// Creates a usage error.
    pub fn usage(message: impl Into<String>) -> Self {
        Self::with_exit(EXIT_USAGE, "usage", message)
    }

    /// Creates a failure from a message of another component or of the broker, in which the remedy follows a semicolon.
    pub fn from_message(exit: u8, code: &str, text: &str) -> Self {
        let (message, hint) = split_remedy(text);
        let failure = Self::with_exit(exit, code, message);
        let hint = if is_out_of_descriptors(text) { Some(RAISE_DESCRIPTORS) } else { hint };
        match hint {
            Some(hint) => failure.hint(hint),
            None => failure,
        }
    }

    /// Creates the error for a host name that cannot be resolved.
    pub(crate) fn unresolvable(host: &str, reason: &str) -> Self {
        let reason = reason.strip_prefix(LOOKUP_FAILED).unwrap_or(reason);
        Self::failed("cannot_resolve", format!("cannot find the host {host:?}: {reason}"))
            .hint("check the name given as --broker")
    }

    /// Creates a failure with a specific exit code.
    pub fn with_exit(exit: u8, code: &str, message: impl Into<String>) -> Self {
        Self::Reported(Reported { exit, code: code.to_owned(), message: message.into(), hint: None })
    }

    /// Appends a remedy after any existing one.
    #[must_use]
    pub fn hint(mut self, hint: impl Into<String>) -> Self {
        if let Self::Reported(Reported { hint: reported, .. }) = &mut self {
            let hint = hint.into();
            *reported = Some(match reported.take() {
                Some(first) => format!("{first}; {hint}"),
                None => hint,
            });
        }
        self
    }

    /// Returns whether the broker has denied a request, and named no remedy.
    pub(crate) fn is_unexplained_denial(&self) -> bool {
        matches!(self, Self::Reported(it) if it.hint.is_none() && it.message.contains(ringmain_wire::native::errors::NOT_PERMITTED))
    }

    /// Returns whether the command has given up waiting for the broker.
    pub(crate) fn is_timeout(&self) -> bool {
        matches!(self, Self::Reported(it) if [ErrorCode::TimedOut.name(), "broker_silent"].contains(&&*it.code))
    }

    /// Appends text to the message.
    #[must_use]
    pub fn followed_by(mut self, message: &str) -> Self {
        if let Self::Reported(reported) = &mut self {
            reported.message.push_str(message);
        }
        self
    }

    /// Returns the message and remedy as text, for a command that continues.
    pub fn text(&self) -> String {
        match self {
            Self::StdoutClosed => "nobody reads the output".to_owned(),
            Self::Reported(Reported { message, hint: Some(hint), .. }) => format!("{message}; {hint}"),
            Self::Reported(Reported { message, .. }) => message.clone(),
        }
    }

    /// Prints the failure to stderr and returns the exit code.
    pub fn report(&self, format: Format) -> ExitCode {
        let Self::Reported(reported) = self else { return ExitCode::SUCCESS };
        let line = reported.render(format);
        // If stderr is closed, the exit code still reports the failure.
        let _ = io::stderr().lock().write_all(line.as_bytes());
        ExitCode::from(reported.exit)
    }
}

impl Reported {
    fn render(&self, format: Format) -> String {
        /// Fields may only be added: programs read them.
        #[derive(Serialize)]
        struct Document<'a> {
            code: &'a str,
            message: &'a str,
            hint: Option<&'a str>,
        }

        let Self { code, message, hint, .. } = self;
        match format {
            Format::Json => {
                let document = Document { code, message, hint: hint.as_deref() };
                let line = serde_json::to_string(&document).expect("strings can be written as JSON");
                line + "\n"
            }
            Format::Text => match hint {
                Some(hint) => format!("error: {message}; {hint}\n"),
                None => format!("error: {message}\n"),
            },
        }
    }
}

/// Prints a note to stderr, in the format of a failure.
pub fn note(format: Format, code: &str, message: &str) {
    let line = match format {
        Format::Json => {
            let note = Reported { exit: 0, code: code.to_owned(), message: message.to_owned(), hint: None };
            note.render(format)
        }
        // Overwrite any progress line.
        Format::Text if io::stderr().is_terminal() => format!("\r\x1b[Knote: {message}\n"),
        Format::Text => format!("note: {message}\n"),
    };
    // If stderr is closed, the note is lost.
    let _ = io::stderr().lock().write_all(line.as_bytes());
}

/// The standard library's prefix of resolver errors.
const LOOKUP_FAILED: &str = "failed to lookup address information: ";

/// The remedy for a process that has run out of descriptors.
const RAISE_DESCRIPTORS: &str = "raise the limit of open files: ulimit -n 65536";

/// Returns whether an error message contains the error number for too many open files.
fn is_out_of_descriptors(message: &str) -> bool {
    message.contains("(os error 24)")
}

/// Splits a message from its remedy at the first semicolon outside quotes and parentheses.
fn split_remedy(message: &str) -> (&str, Option<&str>) {
    let mut quote = None;
    let mut escaped = false;
    let mut depth = 0_usize;
    for (index, byte) in message.bytes().enumerate() {
        match quote {
            Some(_) if escaped => escaped = false,
            Some(b'"') if byte == b'\\' => escaped = true,
            Some(opened) if byte == opened => quote = None,
            Some(_) => {}
            None if matches!(byte, b'"' | b'`') => quote = Some(byte),
            None if byte == b'(' => depth += 1,
            None if byte == b')' => depth = depth.saturating_sub(1),
            None if byte == b';' && depth == 0 => {
                if let Some(remedy) = message[index..].strip_prefix("; ") {
                    return (&message[..index], Some(remedy));
                }
            }
            None => {}
        }
    }
    (message, None)
}

/// Returns the failure for an address at which no broker responds. Suggests starting one only if nothing listens there.
fn no_broker(endpoint: &Endpoint, reason: &str) -> Failure {
    const OTHER_PORT: &str = "give --broker the address of --native, not that of --kafka, --http or --rpc";
    let is_other_protocol = ["answer is not of the native protocol", "broker broke the protocol"]
        .into_iter()
        .any(|text| reason.starts_with(text));
    let summary = format!("no broker at {endpoint}: {reason}");
    let (message, hint) = match reason {
        "connection refused" if endpoint.port == PORT_DEFAULT => {
            (summary, "start one with: ringmain serve".to_owned())
        }
        "connection refused" => (summary, format!("start one with: ringmain serve --native {endpoint}")),
        "no answer in time" => (
            format!("no broker at {endpoint} has answered in time"),
            "see whether the process there hangs or is stopped, and whether this is its --native address"
                .to_owned(),
        ),
        "closed by the other side" | "connection reset" => (
            summary,
            format!("see in its log whether it is being restored or refuses connections, and {OTHER_PORT}"),
        ),
        _ if is_other_protocol => {
            (format!("no broker at {endpoint} speaks the native protocol"), OTHER_PORT.to_owned())
        }
        _ => (summary, "check the address given as --broker, and the network".to_owned()),
    };
    Failure::failed("cannot_connect", message).hint(hint)
}

/// Converts an error in writing the results.
impl From<io::Error> for Failure {
    fn from(error: io::Error) -> Self {
        if error.kind() == io::ErrorKind::BrokenPipe {
            Self::StdoutClosed
        } else {
            Self::failed("output", format!("cannot write the output: {error}"))
        }
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        match error {
            AdminError::Client(error) => error.into(),
            AdminError::NotFound { code, message, hint } => Self::failed(code, message).hint(hint),
        }
    }
}

impl From<ClientError> for Failure {
    fn from(error: ClientError) -> Self {
        match &error {
            ClientError::Connect { endpoint, reason } if reason.starts_with(LOOKUP_FAILED) => {
                Self::unresolvable(&endpoint.host, reason)
            }
            ClientError::Connect { reason, .. } if is_out_of_descriptors(reason) => {
                let text = format!("no connection can be opened: {reason}");
                Self::from_message(EXIT_FAILED, "environment", &text)
            }
            ClientError::Connect { endpoint, reason } => no_broker(endpoint, reason),
            ClientError::Tls { endpoint, problem } => encryption::failure(&endpoint.to_string(), problem),
            ClientError::Conflict { .. } => Self::failed("conflict", error.to_string()),
            ClientError::ConnectionLost { .. } => Self::failed("connection_lost", error.to_string())
                .hint("see whether it was before you repeat it"),
            ClientError::OrderBroken => Self::failed("order_broken", error.to_string()),
            ClientError::Environment { .. } => {
                Self::from_message(EXIT_FAILED, "environment", &error.to_string())
            }
            ClientError::Refused { code: code @ ErrorCode::InvalidConfig, message, .. } => {
                // The setting came from the command line, so this is a usage error.
                Self::from_message(EXIT_USAGE, code.name(), message)
            }
            _ if error.is_not_permitted() => {
                Self::from_message(EXIT_FAILED, "not_permitted", &error.to_string())
            }
            ClientError::CommitUnknown { .. } => {
                Self::from_message(EXIT_FAILED, "commit_unknown", &error.to_string())
            }
            ClientError::Transaction { code: TransactionErrorCode::UnknownId, .. } => {
                Self::failed("unknown_transactional_id", error.to_string())
            }
            ClientError::Transaction { code: TransactionErrorCode::InvalidTimeout, .. } => {
                Self::usage(error.to_string())
            }
            ClientError::Queue { code, .. } => {
                Self::from_message(EXIT_FAILED, ringmain_admin::queues::error_name(*code), &error.to_string())
            }
            ClientError::Group { code, .. } => {
                Self::from_message(EXIT_FAILED, code.name(), &error.to_string())
            }
            _ => Self::from_message(EXIT_FAILED, error.code().name(), &error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn rendered(failure: &Failure, format: Format) -> String {
        match failure {
            Failure::Reported(reported) => reported.render(format),
            Failure::StdoutClosed => String::new(),
        }
    }

    #[test]
    fn a_dead_broker_is_named_with_the_way_to_start_one() {
        let at = |port| {
            let endpoint = Endpoint { host: "127.0.0.1".to_owned(), port };
            Failure::from(ClientError::Connect { endpoint, reason: "connection refused".to_owned() })
        };
        assert_eq!(
            rendered(&at(7092), Format::Text),
            "error: no broker at 127.0.0.1:7092: connection refused; start one with: ringmain serve\n"
        );
        assert_eq!(
            rendered(&at(9), Format::Json),
            "{\"code\":\"cannot_connect\",\"message\":\"no broker at 127.0.0.1:9: connection refused\",\
             \"hint\":\"start one with: ringmain serve --native 127.0.0.1:9\"}\n"
        );
    }

    #[test]
    fn nobody_is_reported_to_start_a_broker_on_a_port_that_is_taken() {
        let other_port = "give --broker the address of --native, not that of --kafka, --http or --rpc";
        let of_nodes = ClientError::Protocol { violation: "a request where an answer was due" }.to_string();
        for (reason, message, hint) in [
            (
                "no answer in time",
                " has answered in time",
                "see whether the process there hangs or is stopped, and whether this is its --native address",
            ),
            (
                "connection reset",
                ": connection reset",
                &*format!(
                    "see in its log whether it is being restored or refuses connections, and {other_port}"
                ),
            ),
            (of_nodes.as_str(), " speaks the native protocol", other_port),
            (
                "No route to host (os error 113)",
                ": No route to host (os error 113)",
                "check the address given as --broker, and the network",
            ),
        ] {
            let endpoint = Endpoint { host: "127.0.0.1".to_owned(), port: 9 };
            let failure = Failure::from(ClientError::Connect { endpoint, reason: reason.to_owned() });
            let expected = format!("error: no broker at 127.0.0.1:9{message}; {hint}\n");
            assert_eq!(rendered(&failure, Format::Text), expected);
        }
    }

    #[test]
    fn the_remedy_of_others_stands_in_the_hint() {
        let refused = |code, message: &str| Failure::from(ClientError::refused(code, message.to_owned()));
        let unknown = refused(
            ErrorCode::UnknownTopicOrPartition,
            "there is no topic \"a; \\\"b\"; create it with `topic create a; b --partitions N`",
        );
        assert_eq!(
            rendered(&unknown, Format::Json),
            "{\"code\":\"unknown_topic_or_partition\",\"message\":\"there is no topic \\\"a; \\\\\\\"b\\\"\",\
             \"hint\":\"create it with `topic create a; b --partitions N`\"}\n"
        );
        assert_eq!(
            rendered(&unknown.followed_by("; 0 of 1 records landed"), Format::Text),
            "error: there is no topic \"a; \\\"b\"; 0 of 1 records landed; \
             create it with `topic create a; b --partitions N`\n"
        );
        let waited_for = "delivery within 9 ms (last error: no leader; see `cluster health`)".to_owned();
        assert_eq!(
            rendered(&Failure::from(ClientError::timed_out(waited_for)), Format::Json),
            "{\"code\":\"timed_out\",\"message\":\"timed out waiting for delivery within 9 ms \
             (last error: no leader; see `cluster health`)\",\"hint\":null}\n"
        );
        let config = refused(ErrorCode::InvalidConfig, "\"nope\" is not a topic setting; did you mean x?");
        let Failure::Reported(reported) = config else { panic!("a failure is told") };
        assert_eq!((reported.exit, reported.hint.as_deref()), (EXIT_USAGE, Some("did you mean x?")));
    }

    #[test]
    fn a_name_without_an_address_and_a_full_descriptor_table_are_reported_apart_from_a_dead_broker() {
        let at = |reason: &str| {
            let endpoint = Endpoint { host: "nowhere".to_owned(), port: 7092 };
            let failure = Failure::from(ClientError::Connect { endpoint, reason: reason.to_owned() });
            rendered(&failure, Format::Text)
        };
        assert_eq!(
            at("failed to lookup address information: Name or service not known"),
            "error: cannot find the host \"nowhere\": Name or service not known; check the name given as --broker\n"
        );
        assert_eq!(
            at("Too many open files (os error 24)"),
            "error: no connection can be opened: Too many open files (os error 24); \
             raise the limit of open files: ulimit -n 65536\n"
        );
    }

    #[test]
    fn what_may_have_been_done_is_looked_at_before_it_is_repeated() {
        let lost = Failure::from(ClientError::ConnectionLost { request: "create_topic" });
        let reported = "error: connection lost during create_topic: it may or may not have been carried out; \
                    see whether it was before you repeat it\n";
        assert_eq!(rendered(&lost, Format::Text), reported);
    }

    #[test]
    fn a_closed_stdout_is_no_failure_and_a_full_disk_is_one() {
        assert_eq!(Failure::from(io::Error::from(io::ErrorKind::BrokenPipe)), Failure::StdoutClosed);
        let full = Failure::from(io::Error::from(io::ErrorKind::StorageFull));
        assert!(rendered(&full, Format::Text).starts_with("error: cannot write the output"));
    }

    #[test]
    fn a_hint_that_is_missing_is_null() {
        let failure = Failure::usage("no topic");
        assert_eq!(
            rendered(&failure, Format::Json),
            "{\"code\":\"usage\",\"message\":\"no topic\",\"hint\":null}\n"
        );
    }
}
