//! Messages for mirrors. They travel in [`StorageRequest::Mirror`](super::storage::StorageRequest::Mirror), and the controller serves them.

#![expect(missing_docs, reason = "rkyv drops the documentation of fields in enum variants")]

use core::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;
use super::permissions::AclEntry;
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
        /// Promotes the records that are here, and makes the topics read-only at the source as soon as that responds.
        is_forced: bool,
    },
    /// Deletes a mirror. Its topics stay, and accept producers. Schedule topics that were not promoted become read-only instead.
    Delete(String),
    /// Acknowledges the offsets that a mirror has skipped. The response is the status before that.
    Acknowledge(String),
}

impl Source {
    /// Returns whether the mirror identifies itself to the source, with SASL or a certificate.
    #[must_use]
    pub fn has_credentials(&self) -> bool {
        self.login.is_some() || self.tls.as_ref().is_some_and(|tls| tls.identity.is_some())
    }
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
            Self::Promote { name, topics, is_forced } => {
                let forced = if *is_forced { "forced " } else { "" };
                let topics = topics.as_ref().map(|it| format!(" for the topics {it:?}")).unwrap_or_default();
                Some(format!("{forced}promotion of mirror {name:?} requested{topics}"))
            }
            Self::Delete(name) => Some(format!("mirror {name:?} deleted")),
            Self::Acknowledge(name) => Some(format!("skipped offsets of mirror {name:?} acknowledged")),
        }
    }
}

impl Scratch {
    /// Returns the name of a drill's mirror. With a dot, it is the prefix of the drill's topics.
    pub fn mirror_name(started: TimestampMs, process: u32) -> String {
        format!("drill-{}-{process}", started.get())
    }

    /// Returns whether a topic is named like those of a drill.
    pub fn is_topic(name: &str) -> bool {
        let numbers = name.strip_prefix("drill-").and_then(|rest| rest.split_once('.')?.0.split_once('-'));
        numbers.is_some_and(|(started, process)| {
            started.parse::<u64>().is_ok_and(|ms| ms > u64::from(u32::MAX)) && process.parse::<u32>().is_ok()
        })
    }
}

impl CreateMirrorRequest {
    /// Returns the request's line in the audit log, if it changes something.
    pub fn describe(&self) -> Option<String> {
        let Self { spec, options, is_dry_run, .. } = self;
        let acls = match (spec.copies_access, options.copies_all_acls) {
            (false, _) => ", without ACLs",
            (true, true) => ", with all ACLs",
            (true, false) => "",
        };
        let topics =
            if spec.topics == "*" { String::new() } else { format!(", for the topics {:?}", spec.topics) };
        let flags = options.flags().map(|flags| format!(", with {flags:?}")).unwrap_or_default();
        (!is_dry_run).then(|| {
            format!("mirror {:?} of {:?} created{acls}{flags}{topics}", spec.name, spec.source.brokers)
        })
    }
}

impl MirrorOptions {
    /// Returns whether a mirror with these options and this value of [`MirrorSpec::topics`] copies every topic under its own name.
    pub fn is_for_all_topics(&self, pattern: &str) -> bool {
        self.prefix.is_empty()
            && self.excluded_topics.is_empty()
            && pattern.split(',').any(|part| ["*", ".*", ".+"].contains(&part.trim()))
    }

    /// Returns whether such a mirror copies only the ACLs that concern its topics.
    pub fn limits_acls(&self, pattern: &str) -> bool {
        !self.is_for_all_topics(pattern) && !self.copies_all_acls
    }

    /// Returns the flags that select and rename what is copied, if there are any.
    pub fn flags(&self) -> Option<String> {
        let start = match self.start {
            None => String::new(),
            Some(MirrorStart::Latest) => "latest".to_owned(),
            Some(MirrorStart::Time(time)) => time.to_string(),
        };
        let flags = [
            ("prefix", &*self.prefix),
            ("exclude-topics", &self.excluded_topics),
            ("groups", self.groups.as_deref().unwrap_or_default()),
            ("exclude-groups", &self.excluded_groups),
            ("users", self.users.as_deref().unwrap_or_default()),
            ("start", &start),
        ];
        let flags: Vec<String> = flags
            .iter()
            .filter(|(_, value)| !value.is_empty())
            .map(|(flag, value)| format!("--{flag} {value}"))
            .collect();
        (!flags.is_empty()).then(|| flags.join(" "))
    }
}

/// The problem of a source's topic whose name is in use here.
pub const NAME_TAKEN: &str =
    "this cluster has another topic of that name; delete it, or leave it out with --topics";

/// The problem of a compacted partition that may lack deletions.
pub const MISSED_TOMBSTONES: &str =
    "the mirror was behind for longer than delete.retention.ms, and may have missed tombstones";

/// Begins the problem of a mirror that has skipped offsets.
pub const SKIPPED: &str = "the source has deleted offsets before they were copied";

/// The note of a mirror whose source refuses producers for an unfinished promotion.
pub const FENCED: &str =
    "a promotion has made topics read-only at the source, until it succeeds or is abandoned";

/// Begins the note on the users of the source that this cluster lacks.
pub const MISSING_USERS: &str = "passwords are not copied; create these users here";

/// Begins a promotion's note on the ACLs that keep producers from its topics.
pub const DENIED_WRITES: &str = "these ACLs deny writes to the promoted topics";

/// Begins a deletion's note on the schedule topics that were not promoted.
pub const PAUSED_SCHEDULES: &str = "schedule topics stay read-only and deliver nothing";

/// Begins the note on groups whose offsets are not copied.
pub const GROUPS_IN_USE: &str = "groups that are used here keep their own offsets";

/// The note of a mirror that has [`MirrorOptions::copies_all_acls`].
pub const ALL_ACLS: &str =
    "a promotion imports all ACLs of the source, also those beyond the mirror's topics";

/// The SASL mechanism of a source that takes tokens.
pub const OAUTHBEARER: &str = "OAUTHBEARER";

/// Begins a reversal's note on what the operator has to change first.
pub const FAILBACK_REFUSED: &str = "a planned failback would be refused";

/// Begins a failback's note on the denials that it has added.
pub const COPIED_REVOCATIONS: &str =
    "so that nobody gains a right that the standby does not give, the primary got the ACLs";

/// Where a mirror begins in the partitions that exist when it is created.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub enum MirrorStart {
    /// After their last committed records.
    Latest,
    /// At their first records from this time on.
    Time(TimestampMs),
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
        /// Its promotion imports all ACLs of its source, even if this cluster has other topics.
        pub copies_all_acls: bool,
        /// It also follows the ACLs and users that both clusters had before. A reversed mirror continues those of its predecessor.
        pub adopts_acls: bool,
        /// It copies back to where its topics have come from, after an odd number of reversals.
        pub is_on_origin: bool,
        /// Precedes the names of its topics. It cannot change.
        pub prefix: String,
        /// A pattern like [`MirrorSpec::topics`], for topics that are left out unless that names them.
        pub excluded_topics: String,
        /// A pattern for the groups to copy; `None` for all.
        pub groups: Option<String>,
        /// A pattern for groups that are left out unless that names them.
        pub excluded_groups: String,
        /// A pattern for the users to copy with their credentials. It must name super users.
        pub users: Option<String>,
        /// Set if it leaves out older records, or has ever done so.
        pub start: Option<MirrorStart>,
        /// Set for [`OAUTHBEARER`]. The [`SourceLogin`] then has the client's id and secret.
        pub token_endpoint: Option<TokenEndpoint>,
        /// Set if a drill has reversed it. It then copies no users or quotas and imports no grants, and its own reversal resumes that.
        pub suspended: Option<SuspendedAccess>,
    }

    /// What a mirror copied before a drill reversed it.
    pub struct SuspendedAccess {
        /// As in [`MirrorSpec`].
        pub copies_access: bool,
        /// As in [`MirrorOptions`].
        pub users: Option<String>,
        /// It had copied ACLs, and its source applies them.
        pub copies_revocations: bool,
    }

    /// Where a mirror gets access tokens, with the client credentials grant.
    pub struct TokenEndpoint {
        /// Its URL.
        pub url: String,
        /// The scopes to ask for, separated by spaces.
        pub scope: Option<String>,
        /// The trusted CAs in PEM. With `None`, each node trusts those of its host.
        pub ca: Option<String>,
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
        /// Existing users that are to follow the source.
        pub adopt_users: Vec<String>,
        /// Only release 0.4.0 uses it.
        pub returning: Vec<TopicId>,
        /// This cluster's topics that are not continued, each with the id of its copy at the source. They are closed.
        pub detached: Vec<(TopicId, TopicId)>,
        /// Continues with the users, ACLs and quotas that the promoted mirror of this name had copied.
        pub resumes_access: bool,
        /// For a reversal: the ACLs and users that the source had from here at its promotion, and has removed since.
        pub promoted_access: PromotedAccess,
    }

    /// What a standby's promotion has recorded of its access control. Only release 0.4.0 lists topics.
    pub struct PromotedAccess {
        /// The ACLs that it has imported.
        pub acls: Vec<AclEntry>,
        /// Its topics.
        pub topics: Vec<String>,
        /// Its users with passwords, if it was a drill's.
        pub users: Vec<String>,
        /// Copies of the primary's users. Those that `users` lacks have been deleted since, even if their names are in use again.
        pub copied_users: Vec<String>,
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
        /// `PLAIN`, `SCRAM-SHA-256`, `SCRAM-SHA-512` or [`OAUTHBEARER`].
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
        /// The source's high watermark, as last seen. After a promotion, it grows until the source is read-only.
        pub source_end: Option<Offset>,
        /// How long ago the source had no more than is here; for a promoted partition, at its promotion. `None` if that is unknown.
        pub lag_ms: Option<u64>,
        /// Why nothing is copied.
        pub problem: Option<String>,
        /// The problem is permanent: the source no longer continues this partition.
        pub is_stopped: bool,
    }
}
