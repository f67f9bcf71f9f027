//! What permissions do on a node.

use crate::login::Demand;

/// What permissions do on a node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Force {
    /// Nothing: everybody may do everything.
    Open,
    /// What they refuse is told in the log, and done.
    Trial,
    /// They refuse.
    Enforced,
}

impl Force {
    /// By how the node's clients log in, and what somebody has said of trials, if anybody has. Where nobody can log in, nobody is refused
    /// anything: that is also the way back for who has shut himself out.
    pub const fn of(demand: Demand, trial: Option<bool>) -> Self {
        match (demand, trial) {
            (Demand::Off, _) | (Demand::Optional, None) => Self::Open,
            (_, Some(true)) => Self::Trial,
            (Demand::Required, None) | (_, Some(false)) => Self::Enforced,
        }
    }

    /// The wire form.
    pub const fn number(self) -> u8 {
        match self {
            Self::Open => 0,
            Self::Trial => 1,
            Self::Enforced => 2,
        }
    }
}
