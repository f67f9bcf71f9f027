//! Determines which transaction requests go into the audit log: those that can end the transaction of another producer.

use ringmain_access::audit::Description;
use ringmain_metadata::catalog::Catalog;
use ringmain_wire::native::transactions::TransactionErrorCode as Code;
use ringmain_wire::peer::{TransactionOperation, TransactionReply, TransactionalIdAction as Action};

use super::LeaderRequest;
use crate::host::audit::{Outcome, quoted};

/// Describes what a request to a coordinator or a partition leader changes, apart from a producer's own transactions.
pub(super) fn describe(catalog: &Catalog, leader_request: &LeaderRequest) -> Option<Description> {
    match &leader_request.operation {
        TransactionOperation::About(id, Action::Abort | Action::AbortOnly(_)) => {
            Some(Description::new(format!("transaction of {} aborted", quoted(id))))
        }
        // This is also how Kafka's tools fence a producer and terminate its transaction.
        TransactionOperation::About(id, Action::Init { held: None, .. }) => {
            Some(Description::new(format!("transactional id {} taken over", quoted(id))).frequent())
        }
        TransactionOperation::Mark(marker) => Some(Description::new(format!(
            "transaction of producer {} {} in {}",
            marker.producer,
            if marker.commits { "committed" } else { "aborted" },
            catalog.name_of(leader_request.partition)
        ))),
        TransactionOperation::About(
            _,
            Action::Init { .. } | Action::Enrol { .. } | Action::End { .. } | Action::Describe,
        )
        | TransactionOperation::Append(_)
        | TransactionOperation::List { .. } => None,
    }
}

pub(super) const fn outcome(response: &TransactionReply) -> Outcome {
    match response {
        TransactionReply::Refused(Code::Unavailable | Code::NotLeader | Code::Busy, _) => Outcome::Unknown,
        TransactionReply::Refused(..) => Outcome::Rejected,
        _ => Outcome::Done,
    }
}
