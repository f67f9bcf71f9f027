//! Messages for mirrors. They travel in [`StorageRequest::Mirror`](super::storage::StorageRequest::Mirror), and the controller serves them.

#![expect(missing_docs, reason = "rkyv drops the documentation of fields in enum variants")]

use core::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;
use crate::ids::{Offset, PartitionIndex, TimestampMs, TopicId};

/// A request about mirrors. The response is the status of each mirror that it concerns.
#[derive(Clone, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum MirrorRequest {
    /// Describes one mirror, or all.
    Status(Option<String>),
    /// Creates a mirror, or replaces the options of one that has the same source cluster.
    Create {
        /// The mirror.
        spec: MirrorSpec,
        /// Only connects to the source, and reports what would be copied and what would not.
        is_dry_run: bool,
        /// Existing topics to continue. Each must be read-only, and a prefix of the source's topic of the same name.
        adopt: Vec<TopicId>,
    },
    /// Creates a mirror for a drill. It has the source and topics of another, and copies no ACLs or quotas.
    CreateScratch {
        /// The other mirror.
        of: String,
        /// The name of the new one.
        name: String,
        /// How it differs.
        scratch: Scratch,
    },
    /// Makes one attempt to promote topics, which takes some seconds. Unless forced, it makes them read-only at the source if that is
    /// possible, and succeeds only if nothing is lost. Otherwise [`MirrorStatus::waiting_for`] says why not, and the request can be repeated.
    Promote {
        /// The mirror.
        name: String,
        /// A pattern for the topics. With `None`, all are promoted and the mirror copies nothing more.
        topics: Option<String>,
        /// Promotes the records that are here, without the source.
        is_forced: bool,
    },
    /// Deletes a mirror. Its topics stay, and accept producers.
    Delete(String),
}

impl MirrorRequest {
    /// Returns the request's line in the audit log, if it changes something.
    pub fn describe(&self) -> Option<String> {
        match self {
            Self::Status(_) | Self::Create { is_dry_run: true, .. } => None,
            Self::Create { spec, .. } => {
                Some(format!("mirror {:?} of {:?} created", spec.name, spec.source.brokers))
            }
            Self::CreateScratch { of, name, .. } => {
                Some(format!("mirror {name:?} created for a drill of {of:?}"))
            }
            Self::Promote { name, is_forced: true, .. } => {
                Some(format!("forced promotion of mirror {name:?} requested"))
            }
            Self::Promote { name, .. } => Some(format!("promotion of mirror {name:?} requested")),
            Self::Delete(name) => Some(format!("mirror {name:?} deleted")),
        }
    }
}

impl CreateMirrorRequest {
    /// Returns the request for nodes that know no further options, unless it would copy less than was asked for.
    pub fn without_options(self) -> Option<MirrorRequest> {
        let Self { spec, options, is_dry_run, adopt } = self;
        (!options.copies_all_acls).then_some(MirrorRequest::Create { spec, is_dry_run, adopt })
    }

    /// Returns the request's line in the audit log, if it changes something.
    pub fn describe(&self) -> Option<String> {
        let Self { spec, options, is_dry_run, .. } = self;
        let acls = if options.copies_all_acls { ", with all ACLs" } else { "" };
        (!is_dry_run).then(|| format!("mirror {:?} of {:?} created{acls}", spec.name, spec.source.brokers))
    }
}

impl MirrorStatus {
    /// Returns whether the mirror copies only the ACLs that concern its topics.
    #[doc(hidden)]
    pub fn limits_acls(&self) -> bool {
        !is_for_all_topics(&self.pattern) && !self.notes.iter().any(|note| note == ALL_ACLS)
    }
}

/// The problem of a source's topic whose name is in use here.
pub const NAME_TAKEN: &str =
    "this cluster has another topic of that name; delete it, or leave it out with --topics";

/// The problem of a compacted partition that may lack deletions.
pub const MISSED_TOMBSTONES: &str =
    "the mirror was behind for longer than delete.retention.ms, and may have missed tombstones";

/// The note of a mirror whose source refuses producers for an unfinished promotion.
pub const FENCED: &str =
    "a promotion has made topics read-only at the source, until it succeeds or is abandoned";

/// Begins the note on the users of the source that this cluster lacks.
pub const MISSING_USERS: &str = "passwords are not copied; create these users here";

/// Begins a promotion's note on the ACLs that keep producers from its topics.
pub const DENIED_WRITES: &str = "these ACLs deny writes to the promoted topics";

/// The note of a mirror that has [`MirrorOptions::copies_all_acls`].
pub const ALL_ACLS: &str = "all ACLs of the source are copied, also those beyond the mirror's topics";

/// Returns whether a value of [`MirrorSpec::topics`] stands for all topics.
pub fn is_for_all_topics(pattern: &str) -> bool {
    pattern.split(',').any(|part| ["*", ".*", ".+"].contains(&part.trim()))
}

/// Text that is left out of debug output.
#[derive(Clone, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Secret(pub String);

impl fmt::Debug for Secret {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("(secret)")
    }
}

/// The state of a mirrored topic.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum TopicState {
    /// It follows the source, and refuses producers.
    #[default]
    Mirroring,
    /// It no longer follows the source, and its ends are being determined.
    Promoting,
    /// It accepts producers.
    Promoted,
}

bodies! {
    /// The options of a mirror.
    pub struct MirrorSpec {
        /// Its name.
        pub name: String,
        /// How to reach the source.
        pub source: Source,
        /// The topics to copy: regular expressions, separated by commas, in which a bare `*` matches anything.
        pub topics: String,
        /// The limit on the bytes per second that each node copies.
        pub throttle: Option<u64>,
        /// Whether ACLs and quotas are copied.
        pub copies_access: bool,
    }

    /// The options of a mirror that [`MirrorSpec`] lacks.
    pub struct MirrorOptions {
        /// It copies all ACLs of its source, even if it copies only some topics.
        pub copies_all_acls: bool,
        /// It also removes ACLs that were here before, once its source does. A reversed mirror continues the ACLs of its predecessor.
        pub adopts_acls: bool,
    }

    /// Like [`MirrorRequest::Create`], with further options. It has an API of its own, and the same response.
    pub struct CreateMirrorRequest {
        /// The mirror.
        pub spec: MirrorSpec,
        /// Its further options.
        pub options: MirrorOptions,
        /// Only reports what would be copied.
        pub is_dry_run: bool,
        /// Existing topics to continue.
        pub adopt: Vec<TopicId>,
    }

    /// The Kafka listeners of a source cluster.
    pub struct Source {
        /// The brokers to ask first, as `HOST:PORT`.
        pub brokers: Vec<String>,
        /// Set if connections use TLS.
        pub tls: Option<SourceTls>,
        /// Set if connections use SASL.
        pub login: Option<SourceLogin>,
    }

    /// TLS settings for a source.
    pub struct SourceTls {
        /// The trusted CAs in PEM. With `None`, each node trusts those of its host.
        pub ca: Option<String>,
        /// A client certificate and its key, in PEM.
        pub identity: Option<(String, Secret)>,
    }

    /// SASL credentials for a source.
    pub struct SourceLogin {
        /// `PLAIN`, `SCRAM-SHA-256` or `SCRAM-SHA-512`.
        pub mechanism: String,
        /// The user.
        pub user: String,
        /// The password.
        pub password: Secret,
    }

    /// What sets a drill's mirror apart. It never changes its source.
    pub struct Scratch {
        /// Precedes the names of its topics and groups.
        pub prefix: String,
        /// Its partitions begin with the source's first batch at or after this time.
        pub since: TimestampMs,
    }

    /// The state of a mirror.
    pub struct MirrorStatus {
        /// Its name.
        pub name: String,
        /// See [`Source::brokers`].
        pub brokers: Vec<String>,
        /// The id of the source cluster, as its Kafka listeners report it.
        pub source_cluster: String,
        /// See [`MirrorSpec::topics`].
        pub pattern: String,
        /// See [`MirrorSpec::throttle`].
        pub throttle: Option<u64>,
        /// See [`MirrorSpec::copies_access`].
        pub copies_access: bool,
        /// It has been promoted as a whole.
        pub is_promoted: bool,
        /// Its topics, by name.
        pub topics: Vec<TopicStatus>,
        /// The groups whose offsets it has copied, by their local names, as far as the current controller knows.
        pub groups: Vec<String>,
        /// How long ago the source had the offsets that these groups have here, if the current controller has copied any.
        pub groups_lag_ms: Option<u64>,
        /// What is wrong, apart from the problems of single partitions.
        pub problems: Vec<String>,
        /// What does not carry over from the source.
        pub notes: Vec<String>,
        /// After a promotion: why it has not happened yet. Empty if it has.
        pub waiting_for: Vec<String>,
    }

    /// The state of a mirrored topic.
    pub struct TopicStatus {
        /// Its local name.
        pub name: String,
        /// Its local id; zero in a dry run.
        pub id: TopicId,
        /// Whether it follows the source.
        pub state: TopicState,
        /// All its partitions, in order.
        pub partitions: Vec<PartitionStatus>,
    }

    /// The state of a mirrored partition.
    pub struct PartitionStatus {
        /// The partition.
        pub index: PartitionIndex,
        /// The first offset of the source, as last seen.
        pub source_start: Offset,
        /// The offset after the last copied record; `None` without a leader. It does not change after a promotion.
        pub end: Option<Offset>,
        /// The source's high watermark, as last seen. It does not change after a promotion.
        pub source_end: Option<Offset>,
        /// How long ago the source had no more than is here; for a promoted partition, at its promotion.
        pub lag_ms: Option<u64>,
        /// Why nothing is copied.
        pub problem: Option<String>,
        /// The problem is permanent: the source no longer continues this partition.
        pub is_stopped: bool,
    }
}
