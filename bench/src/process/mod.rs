//! Finds a broker's processes, samples their resource usage, and suspends them while another broker is measured.

mod find;
mod sampler;
mod stages;
mod suspension;
mod usage;

pub(crate) use find::listening_at_any;
pub(crate) use sampler::{Sampled, Sampler};
pub(crate) use suspension::ProcessSuspender;
