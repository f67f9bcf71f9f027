//! Tests the sleep and wake protocol under every interleaving and reordering that the memory model allows.
//!
//! The production source file is compiled again here, with loom's atomics in place of the real ones.

// Use the standard library's type: dropping loom's while a detected deadlock unwinds would abort the whole test.
use std::sync::Arc;

use loom::sync::Notify;
use loom::sync::atomic::{AtomicBool, AtomicUsize, Ordering, fence};
use loom::thread;

use self::sleep::SleepFlag;

mod atomics {
    pub(super) use loom::sync::atomic::{AtomicBool, Ordering, fence};
}
#[expect(unreachable_pub, reason = "public in the library, not in a test")]
#[path = "../mailbox/src/sleep.rs"]
mod sleep;

/// The sleep and wake protocol, abstracted so that broken variants can be tested beside the real one.
trait Protocol: Send + Sync + 'static {
    /// Whether the sleeper checks its queues again after announcing sleep.
    const LOOKS_AGAIN: bool = true;

    fn awake() -> Self;
    fn prepare_sleep(&self);
    fn stay_awake(&self);
    fn should_wake(&self) -> bool;
}

impl Protocol for SleepFlag {
    fn awake() -> Self {
        SleepFlag::awake()
    }
    fn prepare_sleep(&self) {
        self.prepare_sleep();
    }
    fn stay_awake(&self) {
        self.stay_awake();
    }
    fn should_wake(&self) -> bool {
        self.should_wake()
    }
}

/// A copy of the protocol in which any of its three parts can be left out.
struct Broken<const SLEEPER_FENCE: bool, const LOOKS_AGAIN: bool, const SENDER_FENCE: bool>(AtomicBool);

impl<const SLEEPER_FENCE: bool, const LOOKS_AGAIN: bool, const SENDER_FENCE: bool> Protocol
    for Broken<SLEEPER_FENCE, LOOKS_AGAIN, SENDER_FENCE>
{
    const LOOKS_AGAIN: bool = LOOKS_AGAIN;

    fn awake() -> Self {
        Self(AtomicBool::new(false))
    }
    fn prepare_sleep(&self) {
        self.0.store(true, Ordering::Relaxed);
        if SLEEPER_FENCE {
            fence(Ordering::SeqCst);
        }
    }
    fn stay_awake(&self) {
        self.0.store(false, Ordering::Relaxed);
    }
    fn should_wake(&self) -> bool {
        if SENDER_FENCE {
            fence(Ordering::SeqCst);
        }
        self.0.load(Ordering::Relaxed)
            && self.0.compare_exchange(true, false, Ordering::Relaxed, Ordering::Relaxed).is_ok()
    }
}

/// Runs one sleeper and one sender per entry of `messages`, each pushing that many messages. A lost wake-up leaves the sleeper waiting
/// forever, which loom reports as a deadlock.
fn everything_arrives<P: Protocol>(messages: &'static [usize]) {
    let mut model = loom::model::Builder::new();
    // Three threads interleave in millions of ways; the protocol's races need no more than two preemptions.
    model.preemption_bound = (messages.len() > 1).then_some(3);
    model.check(move || {
        let flag = Arc::new(P::awake());
        let kernel = Arc::new(Notify::new());
        // A queue is modelled by its tail alone: the push releases it, and the check acquires it.
        let tails: Arc<Vec<AtomicUsize>> = Arc::new(messages.iter().map(|_| AtomicUsize::new(0)).collect());

        let senders: Vec<_> = messages
            .iter()
            .enumerate()
            .map(|(sender, &count)| {
                let (flag, kernel, tails) = (Arc::clone(&flag), Arc::clone(&kernel), Arc::clone(&tails));
                thread::spawn(move || {
                    for tail in 1..=count {
                        tails[sender].store(tail, Ordering::Release);
                        if flag.should_wake() {
                            kernel.notify();
                        }
                    }
                })
            })
            .collect();

        let arrived = || tails.iter().map(|tail| tail.load(Ordering::Acquire)).sum::<usize>();
        let mut handled = arrived();
        while handled < messages.iter().sum() {
            flag.prepare_sleep();
            if !P::LOOKS_AGAIN || arrived() == handled {
                kernel.wait();
            }
            flag.stay_awake();
            handled = arrived();
        }

        for sender in senders {
            sender.join().expect("a sender never panics");
        }
    });
}

#[test]
fn no_wake_is_lost_from_one_sender() {
    everything_arrives::<SleepFlag>(&[2]);
}

#[test]
fn no_wake_is_lost_from_two_senders() {
    everything_arrives::<SleepFlag>(&[1, 1]);
}

#[test]
fn breakable_protocol_is_correct_with_all_its_parts() {
    everything_arrives::<Broken<true, true, true>>(&[2]);
}

#[test]
#[should_panic(expected = "deadlock")]
fn a_sleeper_without_its_fence_misses_mail() {
    everything_arrives::<Broken<false, true, true>>(&[1]);
}

#[test]
#[should_panic(expected = "deadlock")]
fn sleeper_that_does_not_recheck_misses_messages() {
    everything_arrives::<Broken<true, false, true>>(&[1]);
}

#[test]
#[should_panic(expected = "deadlock")]
fn a_sender_without_its_fence_misses_the_sleeper() {
    everything_arrives::<Broken<true, true, false>>(&[1]);
}
