//! Encodings that earlier releases fixed. Their formats have no room for later records and commands, which therefore travel as settings of
//! reserved topics, or as text inside names. No other module knows that.

pub mod assignment;
pub mod command;
pub mod topic_record;

use ringmain_wire::native::frame::Body;

pub(crate) fn archive<T: Body>(body: &T) -> Vec<u8> {
    rkyv::api::high::to_bytes_in(body, Vec::new()).expect("metadata is plain data")
}

#[cfg(test)]
mod tests;
