//! Finds a broker's processes, samples their resource usage, and suspends them while another broker is measured.

mod find;
mod halts;
mod sampler;
mod stages;
mod usage;

pub(crate) use find::listening_at_any;
pub(crate) use halts::Halts;
pub(crate) use sampler::{Sampled, Sampler};
