//! The catalog of a cluster, and its controller.

pub mod catalog;
pub mod controller;

mod change;

/// Topic settings.
pub mod config {
    pub use ringmain_metadata::config::{
        Cleanup, MAX_MESSAGE_BYTES_DEFAULT, MAX_MESSAGE_BYTES_LIMIT, SEGMENT_BYTES_MIN, SettingsInForce,
        TopicSettings, check, check_key, check_together,
    };
}

/// The members of a cluster, and the placement of replicas.
pub mod layout {
    pub use ringmain_metadata::layout::{Layout, LayoutChange, Move, Rate, Site, Step};
}

/// Feature levels of the metadata log.
pub mod level {
    pub use ringmain_metadata::level::Level;
}

/// Which of a node's shards has a partition.
pub mod placement {
    pub use ringmain_metadata::placement::owner;
}
