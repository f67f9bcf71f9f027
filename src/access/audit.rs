//! Descriptions of changes for the audit log.

use core::net::IpAddr;

/// Describes what a request is about to change.
#[derive(Debug)]
pub struct Description {
    /// The kind of change, and what it applies to.
    pub subject: String,
    /// The parts that can succeed or fail separately.
    pub items: Vec<String>,
    /// Whether its log lines are throttled.
    pub is_frequent: bool,
}

impl Description {
    /// A single change.
    pub fn new(subject: String) -> Self {
        Self::list(subject, [String::new()])
    }

    /// One change for each item. Without items nothing is logged.
    pub fn list(subject: String, items: impl IntoIterator<Item = String>) -> Self {
        Self { subject, items: items.into_iter().collect(), is_frequent: false }
    }

    /// Logs a change that the broker makes by itself, with `actor` in place of a user.
    pub fn log_as(&self, actor: &str, verb: &str) {
        self.log_for(actor, None, verb);
    }

    /// Like [`log_as`](Self::log_as), for a user whose client has this address.
    pub fn log_for(&self, actor: &str, client: Option<IpAddr>, verb: &str) {
        let client = client.map_or_else(|| "-".to_owned(), |address| address.to_canonical().to_string());
        for item in &self.items {
            let separator = if item.is_empty() { "" } else { ": " };
            let message = escape(&format!("{}{separator}{item}", self.subject));
            tracing::info!(target: "ringmain::audit", user = actor, %client, "{verb}: {message}");
        }
    }

    /// Marks a request that some producers or consumers send all the time, so that its lines are throttled.
    pub fn frequent(self) -> Self {
        Self { is_frequent: true, ..self }
    }
}

/// Escapes what would let a name forge a log line or its fields, or control a terminal.
pub fn escape(text: &str) -> String {
    let mut line = String::with_capacity(text.len());
    for character in text.chars() {
        if character.is_control() || matches!(character, '\u{2028}' | '\u{2029}') {
            line.extend(character.escape_default());
        } else {
            line.push(character);
        }
    }
    line.replace("user=", "user\\=").replace("client=", "client\\=")
}
