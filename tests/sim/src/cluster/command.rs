//! The `sim cluster` command. It runs one seed and prints its last events, or many seeds and prints their coverage.

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};

use tracing_subscriber::filter::LevelFilter;

use super::agreement::Met;
use super::plan::Fault;
use super::scenarios::{SCENARIOS, Scenario};
use super::{
    ClusterOutcome, access, deleted_topics, growth, identity, mirror, outage, queues, run, run_growing,
    run_scenario, run_transactions, tier, transactions,
};

#[derive(Debug)]
struct Arguments {
    seeds: Range<u64>,
    scenario: Option<&'static Scenario>,
    jobs: u64,
    /// Whether to continue after a failing seed.
    goes_on: bool,
    /// Whether nodes and replicas are added and removed.
    grows: bool,
    /// Whether clients use transactions.
    transacts: bool,
    /// Whether addresses change and disks are copied.
    identity: bool,
    /// Whether the cluster has a tier.
    tier: bool,
    /// Whether objects of the tier, and disks with the only replicas, are lost.
    losses: bool,
    /// Whether the cluster is a mirror.
    mirror: bool,
    /// Whether workers take jobs from a queue.
    queues: bool,
}

/// The combined result of many seeds.
#[derive(Debug, Default)]
struct Total {
    met: BTreeMap<&'static str, u64>,
    acknowledged: u64,
    failed: BTreeMap<u64, ClusterOutcome>,
}

/// Runs the command with the arguments `words`. Returns `None` if they are invalid.
pub fn main(words: impl Iterator<Item = String>) -> Option<ExitCode> {
    let arguments = parse(words)?;
    if arguments.seeds.end - arguments.seeds.start == 1 {
        // The nodes' logs help when debugging a single seed. `RUST_LOG=debug` adds the failures that they retry.
        let level = std::env::var("RUST_LOG").ok().and_then(|level| level.parse().ok());
        tracing_subscriber::fmt()
            .with_max_level(level.unwrap_or(LevelFilter::INFO))
            .with_writer(std::io::stderr)
            .init();
    }
    let mut total = run_many(&arguments);
    let Arguments { seeds, scenario, .. } = &arguments;
    let number = seeds.end - seeds.start;
    if scenario.is_none()
        && number > 1
        && !arguments.grows
        && !arguments.transacts
        && !arguments.identity
        && !arguments.tier
        && !arguments.losses
        && !arguments.mirror
        && !arguments.queues
    {
        // Also list the situations that never occurred.
        for (what, _) in wanted() {
            total.met.entry(what).or_default();
        }
    }
    for (what, count) in &total.met {
        println!("{count:>12}  {what}");
    }
    println!("{:>12}  records acknowledged", total.acknowledged);
    for (seed, outcome) in &total.failed {
        let Some((violation, trace)) = &outcome.failure else { continue };
        if !arguments.goes_on {
            println!("the last that happened:\n{trace}");
        }
        println!("seed {seed} broke a promise\n{}: {}", violation.invariant, violation.what);
    }
    if !total.failed.is_empty() {
        return Some(ExitCode::FAILURE);
    }
    let missed = if arguments.grows {
        growth::WANTED.into_iter().filter(|what| number >= 300 && !total.met.contains_key(what)).collect()
    } else if arguments.identity {
        identity::WANTED.into_iter().filter(|what| number >= 300 && !total.met.contains_key(what)).collect()
    } else if arguments.tier || arguments.losses || arguments.mirror || arguments.queues {
        let wanted = if arguments.tier {
            &tier::WANTED[..]
        } else if arguments.losses {
            &tier::losses::WANTED
        } else if arguments.mirror {
            &mirror::WANTED[..]
        } else {
            &queues::WANTED
        };
        let due = wanted.iter().filter(|&&(_, within)| within <= number).map(|&(what, _)| what);
        due.filter(|what| !total.met.contains_key(what)).collect()
    } else if arguments.transacts {
        transactions::WANTED
            .into_iter()
            .filter(|what| number >= 100 && !total.met.contains_key(what))
            .collect()
    } else {
        missed(number, &total.met)
    };
    if scenario.is_none() && !missed.is_empty() {
        println!("never met: {}", missed.join(", "));
        return Some(ExitCode::FAILURE);
    }
    println!("{number} clusters, no promise broken");
    Some(ExitCode::SUCCESS)
}

/// Returns the situations that runs must cover, each with the number of seeds within which it must occur.
fn wanted() -> impl Iterator<Item = (&'static str, u64)> {
    // Every fault occurs in at least one of ten seeds.
    let often = Fault::ALL.iter().map(|fault| fault.name());
    let often = often.chain(["leader elected", Met::StepDownWithWaiting.name()]);
    let often = often.chain(["topic created", "topic deleted", outage::CHECKED]);
    let often = often.chain([deleted_topics::CHECKED, access::REFUSED, access::USER_REFUSED]);
    let consequences = Met::CONSEQUENCES.map(Met::name);
    let seldom = consequences.into_iter().chain([
        "topic undeleted",
        "node has stopped",
        "comes back empty",
        "bits flip",
        "older copy refused",
    ]);
    often.map(|what| (what, 300)).chain(seldom.map(|what| (what, 1_000)))
}

/// Returns the situations that should have occurred within `seeds` seeds but did not.
fn missed(seeds: u64, met: &BTreeMap<&'static str, u64>) -> Vec<&'static str> {
    let due = wanted().filter(|&(_, within)| within <= seeds).map(|(what, _)| what);
    due.filter(|what| met.get(what).is_none_or(|&count| count == 0)).collect()
}

fn parse(mut words: impl Iterator<Item = String>) -> Option<Arguments> {
    let mut arguments = Arguments {
        seeds: 0..0,
        scenario: None,
        jobs: 1,
        goes_on: false,
        grows: false,
        transacts: false,
        identity: false,
        tier: false,
        losses: false,
        mirror: false,
        queues: false,
    };
    while let Some(word) = words.next() {
        match word.as_str() {
            "--seeds" => {
                let range = words.next()?;
                let (from, to) = range.split_once("..")?;
                arguments.seeds = from.parse().ok()?..to.parse().ok()?;
            }
            "--scenario" => {
                let name = words.next()?;
                arguments.scenario = Some(SCENARIOS.iter().find(|scenario| scenario.name == name)?);
            }
            "--jobs" => arguments.jobs = words.next()?.parse().ok()?,
            "--growth" => arguments.grows = true,
            "--transactions" => arguments.transacts = true,
            "--identity" => arguments.identity = true,
            "--tier" => arguments.tier = true,
            "--losses" => arguments.losses = true,
            "--mirror" => arguments.mirror = true,
            "--queues" => arguments.queues = true,
            "--all" => arguments.goes_on = true,
            seed => {
                let seed = seed.parse().ok()?;
                arguments.seeds = seed..seed + 1;
            }
        }
    }
    let Arguments { grows, transacts, identity, tier, losses, mirror, queues, scenario, .. } = arguments;
    let kinds = [grows || scenario.is_some(), transacts, identity, tier, losses, mirror, queues];
    let is_one_kind = kinds.into_iter().filter(|&is_chosen| is_chosen).count() <= 1;
    (is_one_kind && !arguments.seeds.is_empty() && arguments.jobs > 0).then_some(arguments)
}

fn run_many(arguments: &Arguments) -> Total {
    let next = AtomicU64::new(arguments.seeds.start);
    let total = Mutex::new(Total::default());
    std::thread::scope(|scope| {
        for _ in 0..arguments.jobs {
            scope.spawn(|| {
                loop {
                    let seed = next.fetch_add(1, Ordering::Relaxed);
                    if seed >= arguments.seeds.end {
                        return;
                    }
                    let outcome = match arguments.scenario {
                        Some(scenario) => run_scenario(scenario, seed),
                        None if arguments.grows => run_growing(seed),
                        None if arguments.transacts => run_transactions(seed),
                        None if arguments.identity => identity::run(seed),
                        None if arguments.tier => tier::run(seed),
                        None if arguments.losses => tier::losses::run(seed),
                        None if arguments.mirror => mirror::run(seed),
                        None if arguments.queues => queues::run(seed),
                        None => run(seed),
                    };
                    let mut total = total.lock().expect("no thread panics with the totals in hand");
                    total.acknowledged += outcome.acknowledged;
                    for (&what, &count) in &outcome.met {
                        *total.met.entry(what).or_default() += count;
                    }
                    if outcome.failure.is_some() {
                        total.failed.insert(seed, outcome);
                        if !arguments.goes_on {
                            next.store(arguments.seeds.end, Ordering::Relaxed);
                        }
                    }
                }
            });
        }
    });
    total.into_inner().expect("no thread panics with the totals in hand")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_few_hundred_seeds_have_to_meet_every_fault_and_a_thousand_what_is_seldom() {
        let met: BTreeMap<&'static str, u64> = wanted().map(|(what, _)| (what, 1)).collect();
        assert!(missed(10_000, &met).is_empty());
        let without = |what: &str| {
            let mut met = met.clone();
            met.remove(what);
            met
        };
        assert!(missed(299, &without("node killed")).is_empty(), "it may have been chance");
        assert_eq!(missed(300, &without("node killed")), ["node killed"]);
        assert!(missed(999, &without("log cut")).is_empty());
        let mut never = met.clone();
        never.insert("log cut", 0);
        assert_eq!(missed(1_000, &never), ["log cut"]);
    }
}
