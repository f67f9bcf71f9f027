//! The registry. Its state is the records of one compacted partition, which every node applies as they are.
//!
//! No node is elected to write. One reads to the end, has [`Registry::handle`] decide, and appends the resulting [`Write`]s as one batch, on
//! condition that no other batch has come first. Every batch ends with the key [`HEAD`].

mod error;
mod map;
mod queries;
mod request;
mod settings;
mod state;
mod versions;

use ringmain_wire::native::schemas::RegistryResponse;
use serde::Serialize;

pub use self::error::Error;
pub use self::request::{REQUEST_BYTES_MAX, Request, topic_of};
use self::request::{Route, SubjectRoute};
pub use self::state::{HEAD, Registry, Write};

/// A native frame has room for this.
const RESPONSE_BYTES_MAX: usize = 15 << 20;

/// What a request comes to.
#[derive(Debug)]
pub struct Decision {
    /// The records to append.
    pub writes: Vec<Write>,
    /// The response, once they are committed.
    pub body: String,
}

/// A request, with the state that it is decided on.
#[derive(Clone, Copy)]
struct Context<'a> {
    registry: &'a Registry,
    request: &'a Request,
    is_visible: &'a dyn Fn(&str) -> bool,
}

impl Decision {
    fn new(writes: Vec<Write>, body: impl Serialize) -> Self {
        Self { writes, body: serde_json::to_string(&body).expect("all keys are text") }
    }

    fn respond(body: impl Serialize) -> Self {
        Self::new(Vec::new(), body)
    }
}

impl From<Decision> for RegistryResponse {
    fn from(Decision { writes, body }: Decision) -> Self {
        Self { status: 200, body, has_changed: !writes.is_empty() }
    }
}

impl Registry {
    /// Decides on a request whose [permission](Request::permission) has been checked. `is_visible` says which other subjects its sender may
    /// read. `token` must be random, and distinguishes this batch from any that a lost history has at its offset.
    ///
    /// # Errors
    /// Returns the API's error.
    pub fn handle(
        &self,
        request: &Request,
        is_visible: &dyn Fn(&str) -> bool,
        token: u64,
    ) -> Result<Decision, Error> {
        let context = Context { registry: self, request, is_visible };
        let mut decision = match &request.route {
            Route::Constant(body) => Ok(Decision { writes: Vec::new(), body: (*body).to_owned() }),
            Route::Subjects => Ok(context.list_subjects()),
            Route::Reserve => context.reserve(token),
            Route::Schemas => context.list_schemas(),
            Route::Schema(id, view) => context.show_schema(*id, *view),
            Route::Config(action, scope) => context.handle_config(*action, scope),
            Route::Mode(action, scope) => context.handle_mode(*action, scope),
            Route::Subject(subject, route) => match *route {
                SubjectRoute::Versions => context.list_versions(subject),
                SubjectRoute::Version(version, view) => context.show_version(subject, version, view),
                SubjectRoute::Lookup => context.look_up(subject),
                SubjectRoute::Check(version) => context.check(subject, version),
                SubjectRoute::Register => context.register(subject),
                SubjectRoute::Import => context.import(subject),
                SubjectRoute::Delete(version) => context.delete(subject, version),
            },
        }?;
        if decision.body.len() > RESPONSE_BYTES_MAX {
            return Err(Error::too_much());
        }
        if !decision.writes.is_empty() {
            decision.writes.push(self.head_after(&decision.writes, token)?);
        }
        Ok(decision)
    }
}
