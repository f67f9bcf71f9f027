//! Messages with which a node's HTTP gateway acts on behalf of its callers. They never leave the process, so any release may change them.

use core::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::messages::bodies;

bodies! {
    /// Sent after the hello to name the caller on whose behalf the connection acts from then on. The response has no body.
    pub struct ImpersonateRequest {
        /// A secret known only to the gateway of the same node.
        pub secret: Hidden,
        /// The caller to impersonate; `None` for the node itself.
        pub caller: Option<ImpersonatedCaller>,
    }
    /// A client of the gateway.
    pub struct ImpersonatedCaller {
        /// The caller's address, as an IPv6 address.
        pub address: [u8; 16],
        /// The authenticated user; `None` for an anonymous caller.
        pub user: Option<String>,
        /// Whether it authenticated with a certificate or a token, in which case the user may have no record.
        pub has_certificate: bool,
    }

    /// Verifies the password that a caller gave for a user. A rejection gives no reason.
    pub struct CheckPasswordRequest {
        /// As in [`ImpersonatedCaller`].
        pub address: [u8; 16],
        /// The user's name.
        pub user: String,
        /// The password that the caller gave. May be empty if there is a stamp.
        pub password: Hidden,
        /// The stamp from an earlier response. While it is valid, the password need not be verified again.
        pub stamp: Option<Hidden>,
    }
    /// Response to [`CheckPasswordRequest`].
    pub struct CheckPasswordResponse {
        /// A fingerprint of all the user's current credentials.
        pub stamp: Hidden,
    }
}

/// Text or bytes that must not appear in logs.
#[derive(Clone, Default, PartialEq, Eq, Archive, Serialize, Deserialize)]
pub struct Hidden(pub Vec<u8>);

impl fmt::Debug for Hidden {
    /// Omits the contents.
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("Hidden")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nothing_that_is_hidden_is_shown() {
        let impersonate = ImpersonateRequest { secret: Hidden(b"seesaw".to_vec()), caller: None };
        let check = CheckPasswordRequest { password: Hidden(b"seesaw".to_vec()), ..Default::default() };
        let shown = format!("{impersonate:?} {check:?}");
        assert!(!shown.contains("seesaw") && !shown.contains("115"), "{shown}");
    }
}
