//! Simulates an operator who aborts transactions as `txn abort` does: it looks up the open transaction and requests its abort. Duplicates
//! of the request arrive late, after the producer or its successor has begun other transactions, which must not be aborted.

use ringmain_wire::native::transactions::AbortTarget;

use super::super::{Step, World};
use super::broken;
use super::calls::{Call, Caller, Dialect, Holder, Operation, Reply};
use crate::MILLISECOND;

/// How often each abort is repeated.
const REPEATS: usize = 3;

impl World {
    pub(super) fn begin_abort(&mut self, id: usize) {
        self.call(0, Call::new(Caller::Operator, Dialect::Native, Operation::Describe { id }));
    }

    pub(super) fn operator_hears(&mut self, call: Call, reply: Reply) -> Step {
        match (call.request, reply) {
            (Operation::Describe { id }, Reply::Ongoing(target)) => self.send_aborts(id, target),
            (Operation::Abort { id, target, begun }, Reply::Holder(after)) => {
                let holder = Holder { id, incarnation: target.holder };
                // An abort raises the epoch by one. In Kafka's older protocol transactions share an epoch, so count them as well.
                let is_of_holder = after.epoch.get() == target.holder.epoch.get() + 1;
                if !is_of_holder || self.transactions.ledger.has_ended_since(holder, begun) {
                    return Err(broken(format!(
                        "an abort of {target:?} of id {id} hits a later transaction: {after:?}"
                    )));
                }
                self.count("operator's abort confirmed");
            }
            (Operation::Abort { .. }, Reply::Refused(_)) => self.count("late abort refused"),
            _ => {}
        }
        Ok(())
    }

    fn send_aborts(&mut self, id: usize, target: AbortTarget) {
        self.report("operator aborts", [id as u64, 0, 0]);
        let request = Operation::Abort { id, target, begun: self.transactions.ledger.begun() };
        for repeat in 0..=REPEATS {
            let is_late = repeat > 0 || self.random.chance(300);
            let delay = if is_late { self.random.below(1_000 * MILLISECOND) } else { 0 };
            self.call(delay, Call::new(Caller::Operator, Dialect::Native, request.clone()));
        }
    }
}
