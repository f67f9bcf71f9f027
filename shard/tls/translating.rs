//! Translates the inner host's effects on connections that are not plaintext.

use super::pending_handshakes::Dial;
use super::session::End;
use super::{CloseNotice, Entry, LINGER, TlsHost};
use ringmain_shard::effect::{Effect, Effects};
use ringmain_shard::host::Host;
use ringmain_shard::time::Now;

impl<H: Host> TlsHost<H> {
    /// Translates the host's effects from index `before` on. Effects on other connections stay in place.
    pub(super) fn translate(&mut self, now: Now, before: usize, effects: &mut Effects<H::Mail>) {
        if self.table.is_empty() && self.config.nodes.is_none() {
            return;
        }
        let mut touched = Vec::new();
        let taken = effects.extract_if(before.., |effect| match effect {
            Effect::Receive { connection, into } => match self.table.get_mut(*connection) {
                None => false,
                Some(Entry::Open(session)) => {
                    let is_ready = session.inbox.want(into.take());
                    self.ready.extend(is_ready.then_some(*connection));
                    is_ready
                }
                Some(Entry::Plain(inbox)) => {
                    inbox.want(into.take());
                    self.ready.push(*connection);
                    true
                }
                // The host is about to be notified that the connection is closed.
                Some(Entry::Closing(_)) => true,
                Some(Entry::Arriving(_)) => unreachable!("the host does not know of {connection:?}"),
            },
            Effect::Send { connection, segments } => match self.table.get_mut(*connection) {
                None | Some(Entry::Plain(_)) => false,
                Some(Entry::Open(session)) => {
                    session.say(core::mem::take(segments));
                    let may_go = self.pace.admit(*connection, session.chunk_bytes());
                    match if may_go { session.poll_send() } else { Ok(None) } {
                        Ok(Some(piece)) => {
                            segments.push(piece);
                            false
                        }
                        Ok(None) => true,
                        Err(error) => {
                            touched.push((*connection, Some(error)));
                            true
                        }
                    }
                }
                Some(Entry::Closing(farewell)) => {
                    if let CloseNotice::Closed(unsent) = farewell {
                        unsent.append(segments);
                    }
                    true
                }
                Some(Entry::Arriving(_)) => unreachable!("the host does not know of {connection:?}"),
            },
            Effect::Close { connection } => match self.table.get_mut(*connection) {
                None | Some(Entry::Plain(_)) => false,
                Some(Entry::Open(session)) => {
                    if session.end == End::Open {
                        let cut_at = now.mono + LINGER;
                        session.end = End::Requested(cut_at);
                        self.due.insert((cut_at, *connection));
                        touched.push((*connection, None));
                    }
                    true
                }
                Some(Entry::Arriving(_) | Entry::Closing(_)) => true,
            },
            Effect::Connect { dial, address, within } => {
                if self.config.nodes.is_some() {
                    let address = address.clone();
                    self.dials.insert(*dial, Dial { address, until: now.mono + *within, is_plain: false });
                }
                false
            }
            _ => false,
        });
        taken.for_each(drop);
        for (id, error) in touched {
            match error {
                None => self.send_next(id, effects),
                Some(error) => self.fail(id, &error, effects),
            }
        }
    }
}
