//! JSON documents for the busiest partitions, which of them are hot, and the remedies.

use std::cmp::Reverse;

use ringmain_base::units::format_size;
use ringmain_wire::native::hot::{BusyPartition, FrequentKey, HOT_KEY_LIMIT, HotResponse, ShardHeat};
use ringmain_wire::plural::grouped;

use super::bytes::OwnedBytes;
use super::responses;

/// The recommended batch size.
const BATCH_BYTES: u64 = 32 << 10;
/// The fraction of the load, in thousandths, from which a single key counts as the cause of a hot partition.
const HOT_KEY_PERMILLE: u16 = 500;
/// The limit reported by a node that does not lead the partition.
const FORWARDING: &str = "forwarding";
/// Maximum number of suffixes recommended for a key. More would not spread it better.
const SUFFIXES_MAX: u32 = 100;

responses! {
    /// The partitions of the cluster that accounted for at least a tenth of a shard's writes in the last seconds.
    struct HotDocument {
        /// Hot ones first, then by bytes.
        partitions: Vec<BusyDocument>,
        /// Nodes that have not responded, or whose release cannot report this. The partitions they lead are missing.
        unheard_nodes: Vec<u32>,
    }

    /// A busy partition.
    struct BusyDocument {
        topic: String,
        partition: u32,
        /// The partition's leader, unless the limit is `forwarding`.
        node: u32,
        shard: u16,
        records_per_second: u64,
        batches_per_second: u64,
        /// Bytes of batches, as compressed.
        bytes_per_second: u64,
        /// The partition's fraction of its shard's writes, from 0 to 1. Not utilization: it can be 1 on a nearly idle shard.
        share_of_shard: f64,
        /// Whether the partition gets as much as its shard can handle, or has a hot key.
        hot: bool,
        /// The bottleneck of a hot partition: `processor`, `disk` or `copies` (replication); `forwarding` at a node that forwards its
        /// batches to the leader; `key` if one key has very many records, although the shard keeps up.
        limit: Option<String>,
        hot_for_seconds: Option<u64>,
        /// Whether the partition's producers are throttled to protect the other partitions of its shard.
        pushed_back: bool,
        /// The keys with most of the load, from samples; null if the caller may not read the topic.
        keys: Option<Vec<KeyDocument>>,
        /// A description of the problem, for a hot partition.
        words: Option<String>,
        /// The remedies for a hot partition, the most promising first.
        remedies: Vec<RemedyDocument>,
    }

    /// A frequent key.
    struct KeyDocument {
        /// The key's first 64 bytes; null for records without a key.
        key: OwnedBytes,
        /// The key's length in bytes.
        bytes: u32,
        /// The key's fraction of the partition's load, by bytes and batches, from 0 to 1.
        share: f64,
        /// The key in a form that is safe to display.
        words: String,
    }

    /// A remedy for a hot partition.
    struct RemedyDocument {
        /// `to_leader`, `more_shards`, `salted_key`, `more_partitions`, `batches` or `more_consumers`.
        remedy: String,
        words: String,
    }
}

impl HotDocument {
    /// Builds the hot partition report from a node's response.
    pub fn new(response: HotResponse) -> Self {
        let shards = u32::try_from(response.shards.len()).unwrap_or(u32::MAX);
        let of_shard = |heat: &ShardHeat| -> Vec<_> {
            heat.partitions.iter().map(|busy| BusyDocument::new(heat, busy, shards)).collect()
        };
        let mut partitions: Vec<BusyDocument> = response.shards.iter().flat_map(of_shard).collect();
        partitions.sort_by_key(|busy| Reverse((busy.hot, busy.bytes_per_second)));
        Self { partitions, unheard_nodes: response.unheard.into_iter().map(|node| node.get()).collect() }
    }

    /// Returns a line for each hot partition.
    pub fn summary_lines(&self) -> Vec<String> {
        let line = |busy: &BusyDocument| {
            let first = busy.remedies.first().map(|remedy| format!(" {}", remedy.words)).unwrap_or_default();
            Some(format!("{}{first} `ringmain topic hot` says more.", busy.words.as_ref()?))
        };
        self.partitions.iter().filter_map(line).collect()
    }
}

impl BusyDocument {
    /// Returns whether the node only forwards the partition's batches.
    pub fn is_sent_on(&self) -> bool {
        self.limit.as_deref() == Some(FORWARDING)
    }

    /// Creates the document for a cluster with `shards` shards in total.
    fn new(at: &ShardHeat, busy: &BusyPartition, shards: u32) -> Self {
        let heat = busy.heat.as_ref();
        Self {
            topic: busy.topic.clone(),
            partition: busy.index.get(),
            node: at.node.get(),
            shard: at.shard.get(),
            records_per_second: busy.records_per_second,
            batches_per_second: busy.batches_per_second,
            bytes_per_second: busy.bytes_per_second,
            share_of_shard: f64::from(busy.share) / 1e3,
            hot: heat.is_some(),
            limit: heat.map(|heat| heat.limit.clone()),
            hot_for_seconds: heat.map(|heat| heat.for_ms / 1_000),
            pushed_back: heat.is_some_and(|heat| heat.is_pushed_back),
            keys: busy.keys.as_ref().map(|keys| keys.iter().map(KeyDocument::new).collect()),
            words: describe_problem(at, busy),
            remedies: if heat.is_some() { remedies(busy, shards) } else { Vec::new() },
        }
    }
}

impl KeyDocument {
    fn new(key: &FrequentKey) -> Self {
        let share = f64::from(key.share) / 1e3;
        Self { key: OwnedBytes(key.head.clone()), bytes: key.length, share, words: format_key(key) }
    }
}

/// Formats a key on one line, without terminal control characters.
fn format_key(key: &FrequentKey) -> String {
    let Some(head) = &key.head else { return "no key".to_owned() };
    let is_cut = head.len() < key.length as usize;
    let text = match str::from_utf8(head) {
        Ok(text) => Some(text),
        // The truncation split the last character.
        Err(error) if is_cut && error.error_len().is_none() => {
            str::from_utf8(&head[..error.valid_up_to()]).ok()
        }
        Err(_) => None,
    };
    let message = match text.filter(|text| !text.contains('\0')) {
        Some(text) => format!("{text:?}"),
        None => head.iter().fold("0x".to_owned(), |digits, byte| format!("{digits}{byte:02x}")),
    };
    if is_cut { format!("{message}... ({} bytes)", grouped(key.length)) } else { message }
}

fn percent(thousandths: u16) -> u16 {
    (thousandths + 5) / 10
}

/// Describes a partition's problem, if it is hot.
fn describe_problem(at: &ShardHeat, busy: &BusyPartition) -> Option<String> {
    let heat = busy.heat.as_ref()?;
    let shard = format!("node {}, shard {}", at.node, at.shard);
    let problem = match heat.limit.as_str() {
        "processor" => format!("gets as much as the processor of {shard} can take"),
        "disk" => format!("gets as much as the disk of {shard} can take"),
        FORWARDING => format!("gets as much as {shard} can send on to the node that leads it"),
        HOT_KEY_LIMIT => {
            format!("has a hot key: {shard} keeps up, but only one member of a group can read it")
        }
        _ => format!("gets as much as replication from {shard} can take"),
    };
    let keys = match busy.keys.as_deref() {
        None => "Its keys are shown only to users who may read the topic.".to_owned(),
        Some([]) => "No key stands out.".to_owned(),
        Some([key, ..]) if key.head.is_none() => format!("{} % of that has no key.", percent(key.share)),
        Some([key, ..]) => format!("{} % of that has the key {}.", percent(key.share), format_key(key)),
    };
    let waits = if heat.is_pushed_back {
        " Its producers are pushed back to this rate for the sake of others; see serve --hot-share."
    } else {
        ""
    };
    Some(format!(
        "Partition {} of {} {problem}. It is written {} records and {} a second. {keys}{waits}",
        busy.index,
        busy.topic,
        grouped(busy.records_per_second),
        format_size(busy.bytes_per_second),
    ))
}

/// Returns the remedies. If the caller may not see keys, all remedies that could help are listed.
fn remedies(busy: &BusyPartition, shards: u32) -> Vec<RemedyDocument> {
    let BusyPartition { topic, partitions, records_per_second: records, .. } = busy;
    let first_key = busy.keys.as_ref().and_then(|keys| keys.first()).filter(|key| key.head.is_some());
    let is_one_key = first_key.is_some_and(|key| key.share >= HOT_KEY_PERMILLE);
    let suffixes = (*partitions).max(shards).clamp(2, SUFFIXES_MAX);
    let each = grouped(records / u64::from(suffixes));
    let spread =
        if shards == 1 { "for more consumers".to_owned() } else { format!("spread over {shards} shards") };
    let salt = (is_one_key || busy.keys.is_none()).then(|| {
        format!(
            "Salt the key: with one of {suffixes} suffixes, such as the producer's number, each gets about {each} records a second, \
             {spread}. Records of the key then keep their order only within a suffix."
        )
    });
    let more = partitions.saturating_mul(2).max(shards);
    let command = format!("ringmain topic add-partitions {topic} --partitions {more}");
    let more_partitions = if !is_one_key {
        format!(
            "Spread the records over more partitions: `{command}` leaves about {} records a second here if their keys differ. Keys \
             change their partition at that moment.",
            grouped(records * u64::from(*partitions) / u64::from(more.max(1)))
        )
    } else if *partitions < suffixes {
        format!(
            "Give the salted key room: `{command}`. By themselves, more partitions do nothing for one key."
        )
    } else {
        format!(
            "More partitions do nothing for one key, and the {partitions} that there are suffice for a salted one."
        )
    };
    let batch_bytes = busy.bytes_per_second / busy.batches_per_second.max(1);
    let batches = (batch_bytes <= BATCH_BYTES / 2).then(|| {
        format!(
            "Send batches: with batch.size={BATCH_BYTES} and linger.ms=10, {} batches a second of {} become as few as {}.",
            grouped(busy.batches_per_second),
            format_size(batch_bytes),
            grouped(busy.bytes_per_second.div_ceil(BATCH_BYTES))
        )
    });
    let uneven = if salt.is_some() { ", unevenly: some suffixes share a partition" } else { "" };
    let consumers = format!(
        "Add consumers once the records are spread: one member of a group reads this partition, and falls behind if it takes more than \
         {} µs for a record. {suffixes} members would get about {each} records a second on average{uneven}.",
        grouped(1_000_000_u64.div_ceil((*records).max(1)))
    );
    let to_leader = busy.heat.as_ref().is_some_and(|heat| heat.limit == FORWARDING).then(|| {
        "Send to the leader, which `ringmain topic describe` names: these producers use another node. HTTP producers need the leader's \
         address; the Rust client finds it without through_one_node."
            .to_owned()
    });
    let more_shards = (shards == 1).then(|| {
        "Add shards (serve --shards, a core for each) or nodes: there is one shard, which gets all records however they are spread."
            .to_owned()
    });
    // For a single shard, only fewer requests help.
    let (first, later) = if shards == 1 { (batches, None) } else { (None, batches) };
    let all = [
        ("to_leader", to_leader),
        ("batches", first),
        ("more_shards", more_shards),
        ("salted_key", salt),
        ("more_partitions", Some(more_partitions)),
        ("batches", later),
        ("more_consumers", Some(consumers)),
    ];
    let known = |(remedy, message): (&str, Option<String>)| {
        Some(RemedyDocument { remedy: remedy.to_owned(), words: message? })
    };
    all.into_iter().filter_map(known).collect()
}

#[cfg(test)]
mod tests {
    use ringmain_wire::ids::{NodeId, PartitionIndex, ShardId};
    use ringmain_wire::native::hot::Heat;

    use super::*;

    fn key(head: &[u8], share: u16) -> FrequentKey {
        FrequentKey { head: Some(head.to_vec()), length: u32::try_from(head.len()).unwrap(), share }
    }

    /// Builds a load of 100,000 single-record batches per second on one of 100 partitions on four shards.
    fn sale(keys: Option<Vec<FrequentKey>>) -> BusyDocument {
        sale_at(4, "processor", keys)
    }

    fn sale_at(shards: usize, limit: &str, keys: Option<Vec<FrequentKey>>) -> BusyDocument {
        let busy = BusyPartition {
            topic: "orders".to_owned(),
            index: PartitionIndex(38),
            partitions: 100,
            records_per_second: 100_000,
            batches_per_second: 100_000,
            bytes_per_second: 32_768_000,
            share: 990,
            heat: Some(Heat { limit: limit.to_owned(), for_ms: 2_500, is_pushed_back: true }),
            keys,
        };
        let mut shards = vec![ShardHeat::default(); shards - 1];
        shards.push(ShardHeat { node: NodeId(3), shard: ShardId(1), partitions: vec![busy] });
        HotDocument::new(HotResponse { shards, unheard: Vec::new() }).partitions.remove(0)
    }

    fn names(busy: &BusyDocument) -> Vec<&str> {
        busy.remedies.iter().map(|remedy| remedy.remedy.as_str()).collect()
    }

    #[test]
    fn one_key_is_named_and_each_remedy_has_its_numbers() {
        let busy = sale(Some(vec![key(b"sale-item-123", 996)]));
        assert_eq!(
            busy.words.as_deref().unwrap(),
            "Partition 38 of orders gets as much as the processor of node 3, shard 1 can take. It is written 100,000 records and \
             31.2 MiB a second. 100 % of that has the key \"sale-item-123\". Its producers are pushed back to this rate for the sake of others; see serve --hot-share."
        );
        assert_eq!(names(&busy), ["salted_key", "more_partitions", "batches", "more_consumers"]);
        let numbers = [
            "100 suffixes, such as the producer's number, each gets about 1,000 ",
            "the 100 that",
            "as few as 1,000.",
            "than 10 µs",
        ];
        for (remedy, message) in busy.remedies.iter().zip(numbers) {
            assert!(remedy.words.contains(message), "{remedy:?}");
        }
    }

    #[test]
    fn many_keys_want_partitions_and_no_salt() {
        let busy = sale(Some(vec![key(b"a", 60)]));
        assert_eq!(names(&busy), ["more_partitions", "batches", "more_consumers"]);
        assert!(busy.remedies[0].words.contains("--partitions 200` leaves about 50,000 "), "{busy:?}");
        assert!(!busy.remedies.iter().any(|remedy| remedy.words.contains("suffix")), "{busy:?}");
        assert_eq!(names(&sale(None)).len(), 4, "who is told no keys is told all remedies");
    }

    #[test]
    fn a_lone_shard_is_not_promised_relief_by_spreading() {
        let busy = sale_at(1, "processor", Some(vec![key(b"a", 996)]));
        assert_eq!(names(&busy)[..3], ["batches", "more_shards", "salted_key"]);
        assert!(busy.remedies[2].words.contains("a second, for more consumers."), "{busy:?}");
    }

    #[test]
    fn producer_that_sends_through_another_node_is_advised_to_use_the_leader() {
        let busy = sale_at(4, FORWARDING, None);
        assert!(
            busy.words
                .as_ref()
                .unwrap()
                .contains("as much as node 3, shard 1 can send on to the node that leads it."),
            "{busy:?}"
        );
        assert_eq!(names(&busy)[..2], ["to_leader", "salted_key"]);
    }

    #[test]
    fn keys_cannot_inject_terminal_control_codes() {
        assert_eq!(format_key(&key(b"\x1b[2J\n", 0)), r#""\u{1b}[2J\n""#);
        assert_eq!(format_key(&key(&[0, 0, 1, 0xff], 0)), "0x000001ff");
        assert_eq!(
            format_key(&FrequentKey { length: 2_000, ..key(b"ab\xc3", 0) }),
            "\"ab\"... (2,000 bytes)"
        );
        assert_eq!(format_key(&FrequentKey::default()), "no key");
    }
}
