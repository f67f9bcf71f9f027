//! Filters records by their contents.

use ringmain_admin::documents::RecordDocument;
use ringmain_admin::schemas::Decoder;
use ringmain_client::{ClientError, Record};
use tokio::time::{Duration, Instant};

use crate::parameters::Parameters;
use crate::traffic::now;

const RETRY_INTERVAL: Duration = Duration::from_secs(30);
const SCHEMA_LIFETIME: Duration = Duration::from_secs(2);

/// The conditions that a record must meet. An empty filter matches every record.
#[derive(Debug, Default)]
pub(super) struct Filter {
    key: Option<Vec<u8>>,
    /// The whole key.
    key_equals: Option<Vec<u8>>,
    value: Option<Vec<u8>>,
    /// A substring of the key, the value, or a header's name or value.
    text: Option<Vec<u8>>,
    /// A header's name, and a substring that its value must contain.
    header: Option<(Vec<u8>, Vec<u8>)>,
    /// If it is set, the conditions apply to the decoded record.
    pub(super) decoder: Option<Decoder>,
    /// When a stream next requests the schemas that it lacks.
    retry_at: Option<Instant>,
    /// When it next requests those that it has.
    schemas_expire_at: Option<Instant>,
}

impl Filter {
    /// Builds the filter from the parameters `key`, `key_equals`, `value`, `text` and `header`.
    pub(super) fn of(query: &Parameters) -> Self {
        let bytes = |name| query.text(name).map(|text| text.as_bytes().to_vec());
        let header = query.text("header").map(|text| {
            let (name, value) = text.split_once('=').unwrap_or((text, ""));
            (name.as_bytes().to_vec(), value.as_bytes().to_vec())
        });
        Self {
            key: bytes("key"),
            key_equals: bytes("key_equals"),
            value: bytes("value"),
            text: bytes("text"),
            header,
            decoder: None,
            retry_at: None,
            schemas_expire_at: None,
        }
    }

    /// Returns the document of a record that matches.
    pub(super) async fn select<'a>(
        &mut self,
        record: &'a Record,
    ) -> Result<Option<RecordDocument<'a>>, ClientError> {
        let Some(decoder) = &mut self.decoder else {
            return Ok(self.takes(record).then(|| RecordDocument::new(record)));
        };
        if self.retry_at.is_none_or(|at| at <= now()) {
            self.retry_at = Some(now() + RETRY_INTERVAL);
            decoder.forget_errors();
        }
        if self.schemas_expire_at.take_if(|at| *at <= now()).is_some() {
            decoder.forget_schemas();
        }
        // A search must not miss records for lack of their schema.
        let is_search = [&self.key, &self.key_equals, &self.value, &self.text]
            .iter()
            .any(|it| it.as_ref().is_some_and(|it| !it.is_empty()));
        let decoded =
            if is_search { decoder.decode(record).await? } else { decoder.decode_if_possible(record).await };
        self.schemas_expire_at.get_or_insert_with(|| now() + SCHEMA_LIFETIME);
        Ok(self
            .takes(&decoded.apply_to(record))
            .then(|| RecordDocument::new(record).with_decoded(Some(decoded))))
    }

    /// Returns whether a record matches all conditions.
    fn takes(&self, record: &Record) -> bool {
        let holds = |field: Option<&[u8]>, wanted: &Option<Vec<u8>>| {
            wanted.as_ref().is_none_or(|wanted| field.is_some_and(|field| contains(field, wanted)))
        };
        let has_header = |(name, wanted): &(Vec<u8>, Vec<u8>)| {
            let mut headers = record.headers.iter().filter(|(found, _)| found == name);
            headers.any(|(_, value)| contains(value.as_deref().unwrap_or_default(), wanted))
        };
        let has_text = |wanted: &Vec<u8>| {
            let headers = record.headers.iter().flat_map(|(name, value)| [Some(&name[..]), value.as_deref()]);
            let fields = [record.key.as_deref(), record.value.as_deref()].into_iter().chain(headers);
            fields.flatten().any(|field| contains(field, wanted))
        };
        holds(record.key.as_deref(), &self.key)
            && self.key_equals.as_deref().is_none_or(|wanted| record.key.as_deref() == Some(wanted))
            && self.text.as_ref().is_none_or(has_text)
            && holds(record.value.as_deref(), &self.value)
            && self.header.as_ref().is_none_or(has_header)
    }
}

fn contains(field: &[u8], wanted: &[u8]) -> bool {
    let Some((&first, rest)) = wanted.split_first() else { return true };
    let mut field = field;
    while let Some(found) = field.iter().position(|&byte| byte == first) {
        field = &field[found + 1..];
        if field.starts_with(rest) {
            return true;
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use ringmain_client::{Offset, PartitionIndex, TimestampMs};

    use super::*;
    use crate::messages::read::READ;

    fn takes(query: &str) -> bool {
        let record = Record {
            topic: Arc::from("orders"),
            partition: PartitionIndex(0),
            offset: Offset(0),
            timestamp: TimestampMs(0),
            key: None,
            value: Some("two coffees".into()),
            headers: vec![("source".into(), Some("web shop".into())), ("empty".into(), None)],
        };
        let query = Parameters::of_query(&format!("/x?{query}").parse().unwrap(), READ).unwrap();
        Filter::of(&query).takes(&record)
    }

    #[test]
    fn text_is_found_in_any_field_and_a_null_key_equals_nothing() {
        assert!(takes("text=coffee") && takes("text=sour") && takes("text=shop"));
        assert!(!takes("text=tea") && !takes("text=sourceweb") && !takes("key_equals="));
    }

    #[test]
    fn all_that_is_asked_for_has_to_be_there() {
        assert!(takes("") && takes("value=coffee") && takes("value=ffees&header=source"));
        assert!(takes("header=source=shop") && takes("header=empty"));
        assert!(!takes("value=tea") && !takes("key=") && !takes("key=a"));
        assert!(!takes("header=source=app") && !takes("header=sauce") && !takes("value=coffee&header=x"));
    }
}
