//! Converts the message between shards that an effect or event may contain.

use ringmain_shard::effect::Effect;
use ringmain_shard::event::Event;

pub(super) fn map_effect<M, N>(effect: Effect<M>, convert: impl FnOnce(M) -> N) -> Effect<N> {
    match effect {
        Effect::Receive { connection, into } => Effect::Receive { connection, into },
        Effect::Send { connection, segments } => Effect::Send { connection, segments },
        Effect::Close { connection } => Effect::Close { connection },
        Effect::Connect { dial, address, within } => Effect::Connect { dial, address, within },
        Effect::StopAccepting => Effect::StopAccepting,
        Effect::File { token, operation } => Effect::File { token, operation },
        Effect::Inspect { request } => Effect::Inspect { request },
        Effect::CancelInspection { kind } => Effect::CancelInspection { kind },
        Effect::Compact { request } => Effect::Compact { request },
        Effect::CancelCompaction => Effect::CancelCompaction,
        Effect::Compute { token, computation } => Effect::Compute { token, computation },
        Effect::Mail { to, mail } => Effect::Mail { to, mail: convert(mail) },
        Effect::Stop { reason } => Effect::Stop { reason },
    }
}

pub(super) fn map_event<'a, M, N>(event: Event<'a, M>, convert: impl FnOnce(M) -> N) -> Event<'a, N> {
    match event {
        Event::Accepted { connection, listener, ends, encryption } => {
            Event::Accepted { connection, listener, ends, encryption }
        }
        Event::Connected { dial, connection, encryption } => {
            Event::Connected { dial, connection, encryption }
        }
        Event::ConnectFailed { dial, error } => Event::ConnectFailed { dial, error },
        Event::Received { connection, data } => Event::Received { connection, data },
        Event::Sent { connection, segments } => Event::Sent { connection, segments },
        Event::Closed { connection, unsent } => Event::Closed { connection, unsent },
        Event::File { token, result } => Event::File { token, result },
        Event::Inspected { inspected } => Event::Inspected { inspected },
        Event::Compacted { compacted } => Event::Compacted { compacted },
        Event::Computed { token, result } => Event::Computed { token, result },
        Event::Mail { from, mail } => Event::Mail { from, mail: convert(mail) },
        Event::Shutdown => Event::Shutdown,
    }
}
