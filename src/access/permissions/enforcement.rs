//! The ACL enforcement mode of a node.

use crate::login::Demand;

/// How a node enforces ACLs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Force {
    /// ACLs are ignored: every client may do everything.
    Open,
    /// Denials are logged, but the requests are executed.
    Trial,
    /// Denied requests are rejected.
    Enforced,
}

impl Force {
    /// Derives the mode from the node's authentication mode and the trial setting, if any. With authentication off nothing is denied, which
    /// is also how an administrator recovers from a lockout.
    pub const fn of(demand: Demand, trial: Option<bool>) -> Self {
        match (demand, trial) {
            (Demand::Off, _) | (Demand::Optional, None) => Self::Open,
            (_, Some(true)) => Self::Trial,
            (Demand::Required, None) | (_, Some(false)) => Self::Enforced,
        }
    }

    /// Returns the wire encoding.
    pub const fn number(self) -> u8 {
        match self {
            Self::Open => 0,
            Self::Trial => 1,
            Self::Enforced => 2,
        }
    }
}
