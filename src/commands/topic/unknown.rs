//! Hints for a topic that does not exist: a similar name, and how to create it.

use ringmain_client::{Client, ClientError};
use ringmain_wire::native::errors::ErrorCode;

use crate::failure::Failure;
use crate::suggest::nearest;

/// Converts the error of a request about the topic `name` into a failure for the user. For an unknown topic, searches the existing ones for
/// a similar name.
pub(super) async fn explain(client: &Client, name: &str, error: ClientError) -> Failure {
    if error.code() != ErrorCode::UnknownTopicOrPartition {
        return error.into();
    }
    match client.list_topics(false).await {
        Ok(topics) if topics.iter().all(|topic| topic.name != name) => {
            no_topic(name, topics.into_iter().map(|topic| topic.name))
        }
        // Either a partition is what does not exist, or the topics cannot be listed.
        _ => error.into(),
    }
}

fn no_topic(name: &str, others: impl Iterator<Item = String>) -> Failure {
    let create = format!("ringmain topic create {name} --partitions N");
    let code = ErrorCode::UnknownTopicOrPartition.name();
    let failure = Failure::failed(code, format!("there is no topic {name:?}"));
    match nearest(name, others) {
        Some(suggestion) => {
            failure.hint(format!("did you mean {suggestion:?}? A new one is made with: {create}"))
        }
        None => failure.hint(format!("create it with: {create}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_may_be_meant_is_named_before_how_to_create_it() {
        let reported = |name: &str| no_topic(name, ["orders".to_owned(), "images".to_owned()].into_iter());
        let failure =
            |name: &str| Failure::failed("unknown_topic_or_partition", format!("there is no topic {name:?}"));
        assert_eq!(
            reported("order"),
            failure("order").hint(
                "did you mean \"orders\"? A new one is made with: ringmain topic create order --partitions N"
            )
        );
        assert_eq!(
            reported("weather"),
            failure("weather").hint("create it with: ringmain topic create weather --partitions N")
        );
    }
}
