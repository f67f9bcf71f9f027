//! The start-up settings whose absence would open records. The metadata stores which are in use, and a node that omits one does not serve.

/// Such a setting. The numbers are stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Safeguard {
    /// Without it, certificates have other names, which no denial matches.
    UserRules = 0,
    /// Without it, revoked certificates work again.
    RevocationLists = 1,
    /// Without it, anybody can pose as a node.
    NodeAuthorities = 2,
    /// Without it, tokens have other names.
    UserClaim = 3,
    /// Without it, tokens lose their roles, and those roles' denials.
    RolesClaim = 4,
    /// Without it, several roles may read as one.
    RolesDelimiter = 5,
    /// Without it, nothing shows that a disk was put back to a state before a revocation.
    Tier = 6,
}

impl Safeguard {
    /// All of them.
    pub const ALL: [Self; 7] = [
        Self::UserRules,
        Self::RevocationLists,
        Self::NodeAuthorities,
        Self::UserClaim,
        Self::RolesClaim,
        Self::RolesDelimiter,
        Self::Tier,
    ];

    /// Returns its flag, without the leading dashes.
    pub const fn name(self) -> &'static str {
        match self {
            Self::UserRules => "tls-user-rules",
            Self::RevocationLists => "tls-crl",
            Self::NodeAuthorities => "tls-node-ca",
            Self::UserClaim => "oidc-user-claim",
            Self::RolesClaim => "oidc-roles-claim",
            Self::RolesDelimiter => "oidc-roles-delimiter",
            Self::Tier => "tier",
        }
    }

    /// Returns why a node without it does not serve, and the remedies.
    pub fn refusal(self) -> String {
        let name = self.name();
        format!(
            "the records were protected with --{name}, and this node lacks that setting; start it with the same --{name} as before, or \
             with --give-up {name} to do without"
        )
    }
}

/// A set of safeguards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Safeguards(pub u32);

impl Safeguards {
    /// Returns whether `safeguard` is among them.
    pub const fn has(self, safeguard: Safeguard) -> bool {
        self.0 & (1 << safeguard as u32) != 0
    }

    /// Iterates over them.
    pub fn iter(self) -> impl Iterator<Item = Safeguard> {
        Safeguard::ALL.into_iter().filter(move |&it| self.has(it))
    }

    /// Returns those that a cluster takes over from a backup. Its nodes and its bucket are its own.
    #[must_use]
    pub fn of_clients(self) -> Self {
        self.iter().filter(|it| !matches!(it, Safeguard::NodeAuthorities | Safeguard::Tier)).collect()
    }
}

impl FromIterator<Safeguard> for Safeguards {
    fn from_iter<T: IntoIterator<Item = Safeguard>>(safeguards: T) -> Self {
        Self(safeguards.into_iter().fold(0, |bits, it| bits | (1 << it as u32)))
    }
}

/// What a node was started with. A safeguard is in none of the sets if the node has no use for it, such as a claim without a provider.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeSafeguards {
    /// Those that it has.
    pub used: Safeguards,
    /// Those that it was told to do without.
    pub given_up: Safeguards,
    /// Those that it lacks without having been told to.
    pub omitted: Safeguards,
}

impl NodeSafeguards {
    /// Checks that the node may serve data that has the `stored` safeguards.
    ///
    /// # Errors
    /// Returns the refusal for the first one that it omits.
    pub fn check(self, stored: Safeguards) -> Result<(), String> {
        stored.iter().find(|&it| self.omitted.has(it)).map_or(Ok(()), |it| Err(it.refusal()))
    }

    /// Returns what the node, as the controller, stores in place of `stored`, if that differs.
    pub fn update(self, stored: Safeguards) -> Option<Safeguards> {
        Some(Safeguards((stored.0 | self.used.0) & !self.given_up.0)).filter(|&updated| updated != stored)
    }
}
