//! Tests real third-party clients, installed from their registries, against a real broker. Each Kafka client runs as a separate
//! command-driven program (`tests/interop/`). The HTTP client needs only `/openapi.json`.

mod administration;
mod broker;
mod clients;
mod cluster;
mod compacted;
mod connect;
mod consumer_protocol;
mod exchange;
mod full_disk;
mod groups;
mod http;
mod kafka;
mod key_order;
mod keycloak;
mod logins;
mod members;
mod moves;
mod natives;
mod permissions;
mod program;
mod queues;
mod quotas;
pub(crate) mod raw;
mod records;
mod recreation;
mod restart;
mod streams;
mod tokens;
mod tools;
mod traces;
mod transactions;

use ringmain_tests::interop::error::InteropError;

use crate::failover::FailoverError;
use crate::siege::error::SiegeError;

pub use self::broker::Subject;
pub use self::clients::{CLIENTS, Client};
pub(crate) use self::kafka::Kafka;
pub(crate) use self::program::Program;
pub use self::program::Programs;
pub(crate) use self::raw::exchange as exchange_bytes;
pub use self::{
    administration::run as administration, cluster::run as cluster, compacted::run as compacted,
    connect::run as connect, consumer_protocol::run as consumer_protocol, exchange::run as exchange,
    full_disk::run as full_disk, groups::run as groups, groups::run_alike as cooperation, http::run as http,
    key_order::run as key_order, keycloak::run as keycloak, logins::run as logins, moves::run as moves,
    permissions::run as permissions, queues::run as queues, quotas::run as quotas,
    recreation::run as recreation, restart::run as restart, streams::run as streams, tokens::run as tokens,
    tools::run as tools, traces::run as traces, transactions::run as transactions,
};

/// The results of a test.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Findings {
    /// Checks that passed.
    pub facts: Vec<String>,
    /// Checks that failed.
    pub complaints: Vec<String>,
}

impl Findings {
    /// Records the result of one part of the test. Later parts run even if it failed.
    fn note(&mut self, tried: Result<String, InteropError>) {
        let reported = self.take(tried);
        self.facts.extend(reported);
    }

    /// Returns the value, or records the error as a complaint.
    fn take<T>(&mut self, tried: Result<T, InteropError>) -> Option<T> {
        tried.map_err(|error| self.complaints.push(error.to_string())).ok()
    }
}

impl From<SiegeError> for InteropError {
    fn from(error: SiegeError) -> Self {
        Self::Wrong(error.to_string())
    }
}

impl From<FailoverError> for InteropError {
    fn from(error: FailoverError) -> Self {
        Self::Cluster(error.to_string())
    }
}
