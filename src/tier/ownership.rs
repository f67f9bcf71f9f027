//! Ensures that one cluster owns a prefix.
//!
//! The cluster's id does not settle that, because a copied data directory has the same. So each controller commits a random token to the
//! metadata and then writes it to `owners/`. A node uploads, and a controller deletes, only while that directory has the cluster's latest
//! token and none that the cluster does not know. Objects carry a token too, and those with an unknown one are ignored.
//!
//! A copy knows all tokens from before it was made. So a leader uploads only under a token that its node has committed since its election.
//! An object whose token both clusters know is then from a leader epoch that began before the copy, and later epochs take precedence.

use core::cell::{Cell, RefCell};
use core::convert::Infallible;
use core::time::Duration;

use bytes::Bytes;
use ringmain_metadata::adoption::RESUMING;
use ringmain_metadata::storage::StorageChange;
use ringmain_service::port::Role;
use ringmain_shard::time::Mono;
use ringmain_wire::ids::TopicId;

use crate::bucket::ErrorKind;
use crate::history;
use crate::lineage::{self, Lineage};
use crate::remote::{Error, Remote, Result, Verb};
use crate::service::Service;

pub(crate) const OWNERS: &str = "owners/";
/// How long the store may delay the start of a node that has used it.
const START_TIMEOUT: Duration = Duration::from_secs(10);
/// How often an owner confirms that it still is one.
const CHECK_INTERVAL: Duration = Duration::from_secs(60);
/// How often a node checks while it is no owner.
const RECHECK_INTERVAL: Duration = Duration::from_secs(2);
/// How often a controller replaces the token, so that a copy made before that notices that it is one.
const TOKEN_LIFETIME: Duration = Duration::from_secs(24 * 60 * 60);
/// A node that is no owner for less than this has probably only seen a token before it was applied or written.
const WARN_AFTER: Duration = Duration::from_secs(10);

#[derive(Default)]
pub(crate) struct State {
    /// The latest token, while the cluster owns the prefix.
    token: Cell<Option<u64>>,
    /// Why it does not, and since when.
    problem: RefCell<Option<(String, Mono)>>,
    /// When this node, as the controller, last wrote a token.
    claimed_at: Cell<Option<Mono>>,
    /// Whether any check in this run has found that the prefix is not another cluster's.
    has_passed: Cell<bool>,
    /// The number of claims that this node has begun.
    pub(crate) claims: Cell<u64>,
    /// The number of its last successful claim, and the token.
    own: Cell<(u64, u64)>,
    /// Held while a leader claims, so that one claim serves all partitions.
    claiming: futures_util::lock::Mutex<()>,
}

impl State {
    pub(crate) fn token(&self) -> Result<u64> {
        let unknown = || "this node has not yet confirmed that its cluster owns the prefix".to_owned();
        self.token.get().ok_or_else(|| Error::Retry(self.problem().unwrap_or_else(unknown)))
    }

    pub(crate) fn problem(&self) -> Option<String> {
        self.problem.borrow().as_ref().map(|(problem, _)| problem.clone())
    }
}

/// An entry of `owners/`.
struct Owner {
    key: String,
    /// Whether it names this cluster's id.
    is_ours: bool,
    token: Option<u64>,
}

impl Owner {
    fn is_known(&self, service: &Service) -> bool {
        self.token.is_some_and(|token| service.node.catalog().storage().tokens.contains(&token))
    }
}

fn key_prefix(cluster: [u8; 16]) -> String {
    format!("{OWNERS}{}-", TopicId(cluster))
}

/// Returns the token in the key of an owner.
pub(crate) fn token_of(key: &str) -> Option<u64> {
    key.rsplit('-').next()?.parse().ok()
}

/// Returns the ids of the clusters that have claimed a prefix.
pub(crate) async fn owning_clusters(tier: &Remote) -> Result<Vec<[u8; 16]>> {
    let id = |key: String| {
        let digits = key.strip_prefix(OWNERS)?.rsplit_once('-')?.0.replace('-', "");
        Some(u128::from_str_radix(&digits, 16).ok()?.to_be_bytes())
    };
    Ok(tier.list(OWNERS).await?.into_iter().filter_map(id).collect())
}

async fn owners(tier: &Remote, cluster: [u8; 16]) -> Result<Vec<Owner>> {
    let owner =
        |key: String| Owner { is_ours: key.starts_with(&key_prefix(cluster)), token: token_of(&key), key };
    Ok(tier.list(OWNERS).await?.into_iter().map(owner).collect())
}

/// Checks the store and the prefix before the node serves. No failure of the store stops a cluster that has used it: other nodes or an
/// operator can open the node, and its health reports the failure.
pub(crate) async fn check_at_start(service: &Service) -> Result<()> {
    let tier = service.tier()?;
    let url = tier.bucket.url();
    let used = || service.node.catalog().storage().claim.clone().map(|(_, used)| used);
    let check = async {
        // A node with peers must not keep them waiting.
        if service.node.role().await.is_controller() {
            history::check(service).await;
        }
        check(service, &service.node.role().await).await?;
        // If somebody has deleted the probe's objects, the store is not at fault. A missing feature fails twice.
        match probe(service, tier).await {
            Err(Error::Damaged(_)) => probe(service, tier).await,
            Err(Error::Store(error)) if error.kind == ErrorKind::Missing => probe(service, tier).await,
            result => result,
        }
    };
    let checked = match used() {
        Some(_) => service.node.within(START_TIMEOUT, check).await.unwrap_or_else(|| {
            tier.record(
                Verb::List,
                Some(format!("the store did not respond within {START_TIMEOUT:?} at the start")),
            );
            Ok(())
        }),
        None => check.await,
    };
    if let Some(rule) = tier.bucket.lifecycle_rule() {
        tracing::warn!(
            "{url} is versioned, so the store keeps deleted and expired records, and bills them; this lifecycle rule removes them: {rule}"
        );
    }
    match checked {
        Ok(()) | Err(Error::Retry(_)) => Ok(()),
        // Somebody may be emptying the bucket.
        Err(Error::Damaged(_)) if used().is_some_and(|used| used == url) => Ok(()),
        // A new URL that the store rejects is probably mistyped.
        Err(Error::Store(error))
            if used().is_some_and(|used| used == url || error.kind == ErrorKind::Unavailable) =>
        {
            Ok(())
        }
        Err(error) => Err(Error::Invalid(format!("the tier {url} cannot be used: {error}"))),
    }
}

/// Tests a store whose last request has failed, because a node without work would otherwise report that failure for ever.
pub(crate) async fn watch_store(service: &Service) -> Infallible {
    loop {
        service.node.sleep(RECHECK_INTERVAL).await;
        let Some(tier) = service.tier().ok().filter(|tier| tier.failure().is_some()) else { continue };
        // The tier records the outcomes. The key is fixed, so that a store that deletes nothing does not fill up.
        let directory = format!("probes/node-{}/", service.node.role().await.node);
        let key = format!("{directory}a");
        let _ = tier.put(&key, vec![Bytes::from_static(b"probe")]).await;
        let _ = tier.get(&key, None).await;
        let _ = tier.list_page(&directory, None).await;
        let _ = tier.delete(&key).await;
    }
}

/// Proves that PUT, ranged GET, sorted LIST and DELETE work.
async fn probe(service: &Service, tier: &Remote) -> Result<()> {
    let directory = format!("probes/{}/", service.node.runtime.random());
    let keys = ["a", "b", "c"].map(|name| format!("{directory}{name}"));
    for key in [&keys[2], &keys[0], &keys[1]] {
        tier.put(key, vec![Bytes::from_static(b"probe")]).await?;
    }
    let (read, listed) =
        (tier.get(&keys[0], Some(1..4)).await?, tier.list_page(&directory, Some(&keys[0])).await?);
    for key in &keys {
        tier.delete(key).await?;
    }
    let lacks = match (read == b"rob"[..], listed.keys == keys[1..]) {
        (true, true) => return Ok(()),
        (false, _) => "reads of byte ranges",
        (_, false) => "sorted listings that start after a key and show new objects at once",
    };
    Err(Error::Damaged(format!("the store lacks {lacks}; use a general-purpose bucket")))
}

/// Keeps checking. Returns only if the first check finds that the prefix belongs to another cluster.
pub(crate) async fn run(service: &Service) -> Result<Infallible> {
    let (state, mut checked_at) = (&service.ownership, service.node.now());
    loop {
        let role = service.node.role().await;
        if !role.is_controller() {
            state.claimed_at.set(None);
        }
        let latest = service.node.catalog().storage().claim.as_ref().map(|(token, _)| *token);
        let is_settled =
            state.token.get().is_some() && (!role.is_controller() || state.claimed_at.get().is_some());
        let is_new = state.token.get().is_none()
            && state
                .problem
                .borrow()
                .as_ref()
                .is_none_or(|(_, since)| service.node.now() < *since + WARN_AFTER);
        let interval = match (is_settled, is_new && latest.is_some()) {
            (true, _) => CHECK_INTERVAL,
            (_, true) => Duration::ZERO,
            _ => RECHECK_INTERVAL,
        };
        if service.node.now() >= checked_at + interval {
            checked_at = service.node.now();
            if let Err(Error::Invalid(problem)) = check(service, &role).await {
                return Err(Error::Invalid(format!(
                    "the tier {} cannot be used: {problem}",
                    service.tier()?.bucket.url()
                )));
            }
        }
        service.node.sleep(if is_settled { RECHECK_INTERVAL } else { RECHECK_INTERVAL / 4 }).await;
    }
}

/// Lists the owners, and claims the prefix if that is due. The store's failures leave the state as it is.
pub(crate) async fn check(service: &Service, role: &Role) -> Result<()> {
    let (state, tier) = (&service.ownership, service.tier()?);
    let Some(cluster) = role.cluster else { return Ok(()) };
    // A token that is committed during the listing need not be in it.
    let latest = service.node.catalog().storage().claim.clone();
    let owners = owners(tier, cluster).await?;
    let is_known = |owner: &Owner| owner.is_known(service);
    let is_foreign = !owners.is_empty() && !owners.iter().any(|owner| owner.is_ours || is_known(owner));

    let may_claim = role.is_controller();
    let is_same_url = latest.as_ref().is_some_and(|(_, url)| url == tier.bucket.url());
    let is_elsewhere = {
        let catalog = service.node.catalog();
        let has_tiered = !catalog.storage().starts.is_empty();
        if is_same_url {
            let mut partitions =
                catalog.topics().filter(|topic| !topic.is_internal()).flat_map(|topic| topic.partition_ids());
            owners.is_empty() && (has_tiered || partitions.any(|id| catalog.has_lost_sole_disk(id)))
        } else {
            // A prefix that the cluster has used before knows only earlier tokens.
            let is_former = |owner: &Owner| {
                owner.token.is_some_and(|token| catalog.storage().former_tokens.contains(&token))
            };
            has_tiered && owners.iter().all(is_former)
        }
    };
    let problem = if is_foreign {
        "the prefix belongs to another cluster; give this one a prefix of its own, or if this is a node of that cluster on a new disk, empty its data directory and start it with --join and its --node-id".to_owned()
    } else if is_elsewhere && is_same_url {
        "it has been emptied, and had records that are on no disk; put its objects back, or accept the loss with `ringmain tier claim`".to_owned()
    } else if is_elsewhere {
        let url = latest.as_ref().map_or("", |(_, url)| url);
        format!(
            "it lacks this cluster's objects, which were in {url}; all nodes need that tier, or a complete copy of it"
        )
    } else if role.is_closed {
        // A token would begin a second history.
        state.has_passed.set(true);
        state.token.set(None);
        return Ok(());
    } else if role.controller.is_none() && !owners.iter().all(is_known) {
        "this node does not have the current metadata".to_owned()
    } else if !owners.iter().all(is_known) {
        if may_claim && state.token.get().is_some() {
            // The other cluster may know all our tokens so far. A new one stops it too.
            claim(service, cluster, &[]).await?;
        }
        if service.node.catalog().restores().adopted_at == Some(RESUMING) {
            "the cluster is adopting its later records, and claims the prefix once all partitions have a leader and their records"
        } else {
            "a copy of this cluster uses the prefix too, or it has a later history; stop any copy, and run `ringmain tier claim` on the cluster that you keep"
        }
        .to_owned()
    } else if may_claim && state.claimed_at.get().is_none_or(|at| service.node.now() >= at + TOKEN_LIFETIME) {
        if owners.is_empty() && is_same_url {
            tracing::warn!(
                "{} has no owner, and may have been emptied; what it lacks is uploaded again",
                tier.bucket.url()
            );
            service.check.request();
        }
        return match (claim(service, cluster, &owners).await, owners.last().and_then(|owner| owner.token)) {
            (Err(Error::Store(_)), Some(token)) if is_same_url && tier.fails_uploads() => {
                renew(service, token).await
            }
            (claimed, _) => claimed,
        };
    } else if let Some((token, _)) =
        latest.filter(|(token, _)| owners.iter().any(|owner| owner.token == Some(*token)))
    {
        set_owner(service, token);
        return Ok(());
    } else if owners.is_empty() && state.claimed_at.take().is_some() {
        return Box::pin(check(service, role)).await;
    } else {
        state.claimed_at.set(None);
        "the controller's token is not in the prefix; start all nodes with the same --tier".to_owned()
    };
    if (is_foreign || is_elsewhere && !is_same_url) && !state.has_passed.get() {
        return Err(Error::Invalid(problem));
    }
    state.has_passed.set(true);
    state.token.set(None);
    let since = state.problem.take().map_or(service.node.now(), |(_, since)| since);
    if service.node.now() >= since + WARN_AFTER && service.stats.not_owner.get() == 0 {
        service.stats.not_owner.set(true);
        tracing::error!("nothing is uploaded to {}: {problem}", tier.bucket.url());
    }
    state.problem.replace(Some((problem, since)));
    Ok(())
}

fn set_owner(service: &Service, token: u64) {
    service.ownership.token.set(Some(token));
    service.ownership.problem.take();
    service.ownership.has_passed.set(true);
    service.stats.not_owner.set(false);
}

/// Commits and writes a new token, and removes the entries of the `replaced` owners.
async fn claim(service: &Service, cluster: [u8; 16], replaced: &[Owner]) -> Result<()> {
    let (tier, token) = (service.tier()?, service.node.runtime.random());
    // The metadata log keeps every token, so none is committed while the store takes no writes.
    if tier.failure().is_some() {
        probe(service, tier).await?;
    }
    let number = service.ownership.claims.get() + 1;
    service.ownership.claims.set(number);
    service.submit(StorageChange::Claim { token, url: tier.bucket.url().to_owned() }).await?;
    service.ownership.claimed_at.set(None);
    let lineage = Lineage::of(&service.node.catalog()).encode();
    tier.put(&format!("{}{token}", key_prefix(cluster)), vec![lineage]).await?;
    for owner in replaced {
        tier.delete(&owner.key).await?;
    }
    service.ownership.claimed_at.set(Some(service.node.now()));
    service.ownership.own.update(|own| own.max((number, token)));
    set_owner(service, token);
    Ok(())
}

/// Commits a token again that the prefix has, because a full store takes no new one and must still be cleaned up. No copy can claim it either.
async fn renew(service: &Service, token: u64) -> Result<()> {
    service.submit(StorageChange::Claim { token, url: service.tier()?.bucket.url().to_owned() }).await?;
    service.ownership.claimed_at.set(Some(service.node.now()));
    set_owner(service, token);
    Ok(())
}

/// Returns the token for the uploads of a leader that was elected when this node had begun `claims_before` claims.
pub(crate) async fn upload_token(service: &Service, claims_before: u64) -> Result<u64> {
    let state = &service.ownership;
    let _claiming = state.claiming.lock().await;
    state.token()?;
    if state.own.get().0 <= claims_before {
        let cluster = cluster_id(service).await?;
        let owners = owners(service.tier()?, cluster).await?;
        if owners.is_empty() || !owners.iter().all(|owner| owner.is_known(service)) {
            // Either this node's catalog lags, or the check revokes the ownership.
            check(service, &service.node.role().await).await?;
            return Err(Error::Retry("the owners of the prefix have changed".to_owned()));
        }
        claim(service, cluster, &owners).await?;
    }
    Ok(state.own.get().1)
}

/// Returns whether this cluster has used the prefix, even if its metadata is from before that. Fails if it has used a prefix that does not
/// look like this one: an empty one may be mistyped, or not mounted.
pub(crate) async fn has_history(service: &Service) -> Result<bool> {
    let (tier, cluster) = (service.tier()?, cluster_id(service).await?);
    let has_claim = service.node.catalog().storage().claim.is_some();
    let is_used = owners(tier, cluster).await?.iter().any(|owner| owner.is_ours || owner.is_known(service));
    if has_claim && !is_used {
        return Err(Error::Retry(format!("{} is not claimed by this cluster", tier.bucket.url())));
    }
    Ok(is_used)
}

/// Returns whether the prefix was claimed with a token that this node lacks. Fails if it has no owner although the cluster has used it for
/// topics, or has used another for protected ones: it may not be mounted, or be mistyped.
pub(crate) async fn has_unknown_owner(service: &Service) -> Result<bool> {
    let (tier, cluster) = (service.tier()?, cluster_id(service).await?);
    let (owners, catalog) = (owners(tier, cluster).await?, service.node.catalog());
    let was_used = catalog.storage().claim.as_ref().is_some_and(|(_, url)| url == tier.bucket.url());
    if owners.is_empty() && was_used && catalog.stored_topics().next().is_some() {
        return Err(Error::Retry(format!("{} has been emptied, or is not mounted", tier.bucket.url())));
    }
    if owners.is_empty()
        && !was_used
        && let Some((_, used)) = &catalog.storage().claim
        && (catalog.is_protected() || catalog.needs_certificates())
    {
        let url = tier.bucket.url();
        return Err(Error::Retry(format!("{url} is empty, and the cluster has used {used}")));
    }
    if !owners.is_empty() && !owners.iter().any(|owner| owner.is_ours || owner.is_known(service)) {
        return Err(Error::Retry("the prefix belongs to another cluster".to_owned()));
    }
    Ok(!owners.iter().all(|owner| owner.is_known(service)))
}

async fn cluster_id(service: &Service) -> Result<[u8; 16]> {
    service.node.role().await.cluster.ok_or_else(|| Error::Retry("the cluster has not formed yet".to_owned()))
}

/// Proves that this node's catalog is current and its cluster owns the prefix, by committing a new token.
pub(crate) async fn confirm(service: &Service) -> Result<()> {
    service.ownership.claimed_at.set(None);
    check(service, &service.node.role().await).await?;
    service.ownership.token()?;
    service
        .ownership
        .claimed_at
        .get()
        .map(drop)
        .ok_or_else(|| Error::Retry("this node is no longer the controller".to_owned()))
}

/// Takes the prefix from copies of this cluster. Their objects serve only the backups from before they branched off, and expire like backups.
pub(crate) async fn take_over(service: &Service) -> Result<()> {
    let cluster = cluster_id(service).await?;
    let owners = owners(service.tier()?, cluster).await?;
    for owner in owners.iter().filter(|owner| owner.is_ours && !owner.is_known(service)) {
        lineage::keep_fork(service.tier()?, &owner.key).await?;
    }
    claim(service, cluster, &owners).await?;
    // The next backup cannot use their objects.
    service.check.handle_suspicion();
    Ok(())
}
