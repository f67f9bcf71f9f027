//! Compares random histories with a model that has one entry for every offset of the log.

use proptest::prelude::*;

use super::*;

const LOCKS_MAX: usize = 8;
const DELIVERY_LIMIT: u16 = 3;

#[derive(Clone, Debug)]
enum Step {
    Produce(u32),
    Fetch(&'static str, u32),
    /// Acknowledges the locked record with this index, whoever holds it.
    Acknowledge(&'static str, usize, AcknowledgeType),
    ExpireLocks,
    Elect,
}

#[derive(Clone, Default)]
struct Job {
    holder: Option<&'static str>,
    attempts: u16,
    is_accepted: bool,
}

impl Job {
    fn is_finished(&self) -> bool {
        self.is_accepted || self.attempts == DELIVERY_LIMIT
    }

    fn acknowledge(&mut self, kind: AcknowledgeType) {
        match kind {
            AcknowledgeType::Accept => self.is_accepted = true,
            AcknowledgeType::Release => self.attempts += 1,
            AcknowledgeType::Reject => self.attempts = DELIVERY_LIMIT,
            AcknowledgeType::Undelivered => {}
            AcknowledgeType::Renew => return,
        }
        self.holder = None;
    }
}

fn step() -> impl Strategy<Value = Step> {
    use AcknowledgeType::{Accept, Reject, Release, Renew, Undelivered};
    let member = || prop::sample::select(vec!["a", "b"]);
    let kind = prop::sample::select(vec![Accept, Release, Reject, Renew, Undelivered]);
    prop_oneof![
        2 => (1..6_u32).prop_map(Step::Produce),
        5 => (member(), 1..5_u32).prop_map(|(member, records)| Step::Fetch(member, records)),
        12 => (member(), 0..4_usize, kind).prop_map(|(member, index, kind)| Step::Acknowledge(member, index, kind)),
        1 => Just(Step::ExpireLocks),
        1 => Just(Step::Elect),
    ]
}

proptest! {
    #[test]
    fn deliveries_match_the_model(steps in prop::collection::vec(step(), 0..120)) {
        let (mut world, mut jobs) = (World::without_backoff(), Vec::<Job>::new());
        (world.log.settings.locks_max, world.log.settings.delivery_limit) = (LOCKS_MAX, DELIVERY_LIMIT);
        world.log.settings.dead_letter_topic = Some("failed".to_owned());
        steps.into_iter().for_each(|step| run(&mut world, &mut jobs, step));
        let letters: u32 = world.letters.iter().map(|batch| BatchHeader::parse(batch).unwrap().records).sum();
        assert_eq!(letters as usize, jobs.iter().filter(|job| job.attempts == DELIVERY_LIMIT).count());
    }
}

fn run(world: &mut World, jobs: &mut Vec<Job>, step: Step) {
    match step {
        Step::Produce(records) => {
            world.produce(records);
            jobs.resize(jobs.len() + records as usize, Job::default());
        }
        Step::Fetch(member, records_max) => {
            let window = (0..).zip(jobs.iter()).filter(|(_, job)| !job.is_finished()).take(LOCKS_MAX);
            let available = window
                .filter(|(_, job)| job.holder.is_none())
                .map(|(offset, job)| (offset, job.attempts + 1));
            let expected: Vec<_> = available.take(records_max as usize).collect();
            let acquired = world.fetch(member, records_max);
            assert!(
                expected.starts_with(&acquired) && acquired.is_empty() == expected.is_empty(),
                "{acquired:?} of {expected:?}"
            );
            assert!(
                acquired.len() == 1 || acquired.iter().all(|&(_, count)| count < DELIVERY_LIMIT),
                "a last attempt is alone"
            );
            acquired.into_iter().for_each(|(offset, _)| jobs[offset as usize].holder = Some(member));
        }
        Step::Acknowledge(member, index, kind) => {
            let Some((offset, job)) = (0..).zip(jobs).filter(|(_, job)| job.holder.is_some()).nth(index)
            else {
                return;
            };
            let reply = world.acknowledge(member, &[offset], kind);
            if job.holder == Some(member) {
                assert_eq!(reply, Some(ShareReply::Done));
                job.acknowledge(kind);
            } else {
                assert_eq!(reply, Some(QueueError::LockNotHeld.into()));
            }
        }
        Step::ExpireLocks => {
            world.pass(world.log.settings.lock_duration);
            jobs.iter_mut()
                .filter(|job| job.holder.is_some())
                .for_each(|job| job.acknowledge(AcknowledgeType::Release));
        }
        Step::Elect => {
            world.elect_without_locks();
            jobs.iter_mut().for_each(|job| job.holder = None);
        }
    }
}
