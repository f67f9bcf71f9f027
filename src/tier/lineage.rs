//! Decides which backups in a prefix are its cluster's, and selects one.
//!
//! A prefix may also hold backups of a copy of the cluster. A running cluster knows its own by their tokens. Each entry of `owners/` repeats
//! that knowledge, for those who have only the URL.
//!
//! ```text
//! owners/CLUSTER-TOKEN: version | an archived Lineage; empty if release 0.3.0 wrote it
//! forks/CLUSTER-TOKEN: the same, for an owner from which the prefix was taken
//! ```

use bytes::Bytes;
use ringmain_base::units::format_exact_time;
use ringmain_metadata::catalog::Catalog;
use ringmain_service::rpc;
use ringmain_wire::collections::SortedSet;
use ringmain_wire::ids::TimestampMs;
use ringmain_wire::native::backups::BackupList;
use ringmain_wire::native::frame;
use rkyv::{Archive, Deserialize, Serialize};

use crate::cut::{self, CutName, Selected};
use crate::incomplete;
use crate::ownership::{OWNERS, token_of};
use crate::remote::{Error, Remote, Result};
use crate::service::Service;

const VERSION: u8 = 1;
const FORKS: &str = "forks/";

/// A cluster's history.
#[derive(Clone, Debug, Default, Archive, Serialize, Deserialize)]
pub(crate) struct Lineage {
    /// Sorted.
    tokens: Vec<u64>,
    /// When the cluster last continued without lost disks, which may have had tokens that it no longer knows.
    recovered_at: Option<TimestampMs>,
}

impl Lineage {
    pub(crate) fn of(catalog: &Catalog) -> Self {
        let recovered_at = catalog.layout().recoveries().iter().map(|recovery| recovery.at).max();
        Self { tokens: catalog.storage().tokens.iter().copied().collect(), recovered_at }
    }

    pub(crate) fn encode(&self) -> Bytes {
        [&[VERSION][..], &rpc::encode(self)].concat().into()
    }

    fn decode(stored: &[u8]) -> Option<Self> {
        frame::decode(stored.strip_prefix(&[VERSION])?).ok()
    }

    fn knows(&self, token: u64) -> bool {
        self.tokens.binary_search(&token).is_ok()
    }

    pub(crate) fn has(&self, cut: &CutName) -> bool {
        self.knows(cut.token) || Some(cut.at) <= self.recovered_at
    }

    /// Takes the tokens of the owner's last cut, or else of the last cut of all.
    async fn from_cuts(remote: &Remote, cuts: &[CutName], owner: Option<u64>) -> Result<Self> {
        let Some(last) = cuts.iter().rfind(|cut| Some(cut.token) == owner).or(cuts.last()) else {
            return Ok(Self::default());
        };
        match cut::load(remote, &last.key).await {
            Ok(cut) => Ok(Self { tokens: cut.tokens, recovered_at: None }),
            Err(Error::Damaged(_)) => Ok(Self { tokens: Vec::new(), recovered_at: Some(last.at) }),
            Err(error) => Err(error),
        }
    }
}

/// Keeps the history of the owner with this key, which is about to lose the prefix. It may have replaced objects of earlier backups.
pub(crate) async fn keep_fork(remote: &Remote, owner: &str) -> Result<()> {
    match remote.get(owner, None).await {
        Err(Error::Damaged(_)) => Ok(()),
        stored => remote.put(&owner.replacen(OWNERS, FORKS, 1), vec![stored?]).await,
    }
}

/// Returns the histories that have lost the prefix.
async fn forks(remote: &Remote) -> Result<Vec<Lineage>> {
    let mut forks = Vec::new();
    for key in remote.list(FORKS).await? {
        match remote.get(&key, None).await {
            Err(Error::Damaged(_)) => {}
            stored => forks.extend(Lineage::decode(&stored?)),
        }
    }
    Ok(forks)
}

/// The backups in a prefix.
pub(crate) struct Backups<'a> {
    pub(crate) remote: &'a Remote,
    /// Oldest first.
    cuts: Vec<CutName>,
    /// That of the owner, or several while copies of a cluster dispute the prefix.
    lineages: Vec<Lineage>,
}

impl<'a> Backups<'a> {
    /// Lists the backups in a running cluster's own prefix.
    pub(crate) async fn of_cluster(service: &'a Service) -> Result<Self> {
        let remote = service.tier()?;
        let cuts = cut::list(remote).await?;
        Ok(Self { remote, cuts, lineages: vec![Lineage::of(&service.node.catalog())] })
    }

    /// Lists the backups in a prefix, without any other knowledge of its cluster.
    pub(crate) async fn of_prefix(remote: &'a Remote) -> Result<Self> {
        let (cuts, mut owners) = (cut::list(remote).await?, Vec::new());
        for key in remote.list(OWNERS).await? {
            let stored = match remote.get(&key, None).await {
                // A running cluster has just replaced it.
                Err(Error::Damaged(_)) => Bytes::new(),
                stored => stored?,
            };
            let lineage = match Lineage::decode(&stored) {
                Some(lineage) => lineage,
                None => Lineage::from_cuts(remote, &cuts, token_of(&key)).await?,
            };
            owners.push((token_of(&key), lineage));
        }
        // Several nodes of one cluster may have claimed at once. The last of them knew the tokens of the others.
        let knows_all =
            |lineage: &&Lineage| owners.iter().flat_map(|(token, _)| token).all(|&it| lineage.knows(it));
        let lineages = match owners.iter().map(|(_, lineage)| lineage).find(knows_all) {
            Some(lineage) => vec![lineage.clone()],
            None if owners.is_empty() => vec![Lineage::from_cuts(remote, &cuts, None).await?],
            None => owners.into_iter().map(|(_, lineage)| lineage).collect(),
        };
        Ok(Self { remote, cuts, lineages })
    }

    fn is_own(&self, cut: &CutName) -> bool {
        self.lineages.iter().all(|lineage| lineage.has(cut))
    }

    /// Returns the times of the cluster's backups, and of the others.
    pub(crate) fn times(&self) -> (Vec<TimestampMs>, Vec<TimestampMs>) {
        let times =
            |is_own| self.cuts.iter().filter(|cut| self.is_own(cut) == is_own).map(|cut| cut.at).collect();
        (times(true), times(false))
    }

    /// Like [`times`](Self::times), with those of the backups that are known to be incomplete.
    pub(crate) async fn list(&self) -> Result<BackupList> {
        let mut list = BackupList::default();
        ((list.own, list.others), list.incomplete) = (self.times(), incomplete::times(self.remote).await?);
        Ok(list)
    }

    /// Returns the key of the cluster's last backup at or before `at`, and a warning if that passes over a later one of a copy. An exact
    /// time selects any backup.
    fn choose(&self, at: Option<TimestampMs>) -> Result<(&str, Option<String>)> {
        let url = self.remote.bucket.url();
        let candidates = &self.cuts[..self.cuts.partition_point(|cut| at.is_none_or(|at| cut.at <= at))];
        let Some(last) = candidates.last() else {
            return Err(Error::Invalid(match self.cuts.first() {
                Some(first) => format!(
                    "the oldest backup in {url} is from {}; choose a later time",
                    format_exact_time(first.at)
                ),
                None => format!(
                    "there is no backup in {url}; `ringmain backup now` and --backup-interval make them"
                ),
            }));
        };
        if self.is_own(last) {
            return Ok((&last.key, None));
        }
        let other = format!(
            "the backup of {} is not known to be this cluster's, and may be from a copy of it",
            format_exact_time(last.at)
        );
        if Some(last.at) == at {
            return Ok((&last.key, Some(other)));
        }
        let is_disputed = self.lineages.iter().any(|lineage| lineage.has(last));
        match candidates.iter().rfind(|cut| self.is_own(cut)).filter(|_| !is_disputed) {
            Some(own) => {
                Ok((&own.key, Some(format!("{other}; it is used only if --at is exactly that time"))))
            }
            None => Err(Error::Invalid(format!(
                "{other}; see `ringmain backup list --from {url}`, and give --at the exact time of a backup"
            ))),
        }
    }

    /// Loads the backup that `at` selects. A warning about the choice is added to its own.
    pub(crate) async fn select(&self, at: Option<TimestampMs>) -> Result<Selected> {
        let (key, warning) = self.choose(at)?;
        let mut selected = self.load(key).await?;
        selected.cut.warnings.extend(warning);
        Ok(selected)
    }

    /// Loads the backup with this key.
    pub(crate) async fn load(&self, key: &str) -> Result<Selected> {
        let (cut, name) = (cut::load(self.remote, key).await?, CutName::parse(key.to_owned()));
        let mut later_tokens: SortedSet<u64> = match (&self.lineages[..], name) {
            ([only], Some(name)) if only.knows(name.token) => only.tokens.iter().copied().collect(),
            _ => SortedSet::new(),
        };
        // A fork that knows all tokens of the cut has branched off after the elections of its leaders, and so has the same records.
        let is_later = |fork: &Lineage| cut.tokens.iter().all(|&token| fork.knows(token));
        later_tokens
            .extend(forks(self.remote).await?.into_iter().filter(is_later).flat_map(|fork| fork.tokens));
        Ok(Selected { key: key.to_owned(), cut, later_tokens })
    }

    /// Returns the tokens of the prefix's only owner, if its history continues that of `catalog`.
    pub(crate) fn tokens_after(&self, catalog: &Catalog) -> Vec<u64> {
        match &self.lineages[..] {
            [owner] if catalog.storage().tokens.iter().all(|&token| owner.knows(token)) => {
                owner.tokens.clone()
            }
            _ => Vec::new(),
        }
    }

    /// Returns the tokens that the prefix's owners have, and `catalog` lacks.
    pub(crate) fn unknown_tokens(&self, catalog: &Catalog) -> SortedSet<u64> {
        let tokens = self.lineages.iter().flat_map(|lineage| &lineage.tokens);
        tokens.copied().filter(|token| !catalog.storage().tokens.contains(token)).collect()
    }

    /// Returns the last cut that has one of the cluster's tokens.
    pub(crate) fn last_own(&self) -> Option<&CutName> {
        self.cuts.iter().rfind(|cut| self.lineages.iter().all(|lineage| lineage.knows(cut.token)))
    }

    /// Returns the last cut, whoever has made it.
    pub(crate) fn last(&self) -> Option<&CutName> {
        self.cuts.last()
    }
}
