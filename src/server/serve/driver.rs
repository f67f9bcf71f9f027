//! Chooses the IO driver of the shards: io_uring if available, otherwise epoll and threads.

use ringmain_shard::ring::{Driver, RingError, check_io_uring};
use ringmain_wire::peer::RunsOn;
use rustix::io::Errno;
use tracing::{info, warn};

/// The driver of a node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct DriverChoice {
    pub(super) driver: Driver,
    /// Why io_uring is not used, and what would enable it.
    pub(super) reason: Option<String>,
}

impl DriverChoice {
    /// Returns the requested driver. By default this is io_uring, if it is available to every shard.
    ///
    /// # Errors
    /// Returns an error if io_uring is required but unavailable, or if neither driver is available.
    pub(super) fn make(requested: Option<Driver>, shards: u16) -> Result<Self, RingError> {
        Self::among(requested, || check_io_uring(shards))
    }

    fn among(
        requested: Option<Driver>,
        look: impl FnOnce() -> Result<(), RingError>,
    ) -> Result<Self, RingError> {
        let reason = match requested {
            Some(Driver::Epoll) => Some(
                "--driver epoll asks for that; --driver auto takes io_uring where it can be had".to_owned(),
            ),
            Some(Driver::Uring) => look().map(|()| None)?,
            None => match look() {
                Ok(()) => None,
                Err(error) if is_out_of_descriptors(&error) => return Err(error),
                Err(error) => Some(error.to_string()),
            },
        };
        let driver = if reason.is_some() { Driver::Epoll } else { Driver::Uring };
        Ok(Self { driver, reason })
    }

    /// Logs the choice, as a warning if the slower driver is used without being requested.
    pub(super) fn report(&self, requested: Option<Driver>) {
        match &self.reason {
            None => info!("running on io_uring"),
            Some(reason) if requested.is_some() => info!("running on epoll instead of io_uring: {reason}"),
            Some(reason) => warn!("running on epoll instead of io_uring, which is faster: {reason}"),
        }
    }

    /// Describes the choice for other nodes and for cluster status.
    pub(super) fn description(&self) -> RunsOn {
        RunsOn { driver: self.driver.to_string(), reason: self.reason.clone().unwrap_or_default() }
    }
}

/// Returns whether descriptors ran out, in which case epoll would fail too.
fn is_out_of_descriptors(error: &RingError) -> bool {
    let out = [Errno::MFILE, Errno::NFILE].map(Errno::raw_os_error);
    matches!(error, RingError::Call { errno, .. } if out.contains(errno))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn io_uring_is_taken_where_it_can_be_had_and_else_it_is_reported_why_not() {
        let refused = || Err(RingError::Filtered);
        let by_itself = DriverChoice::among(None, || Ok(())).unwrap();
        assert_eq!(by_itself, DriverChoice { driver: Driver::Uring, reason: None });
        let without = DriverChoice::among(None, refused).unwrap();
        assert_eq!(
            without,
            DriverChoice { driver: Driver::Epoll, reason: Some(RingError::Filtered.to_string()) }
        );
        assert_eq!(DriverChoice::among(Some(Driver::Uring), refused), Err(RingError::Filtered));
        assert_eq!(DriverChoice::among(Some(Driver::Uring), || Ok(())).unwrap().driver, Driver::Uring);
        let requested =
            DriverChoice::among(Some(Driver::Epoll), || panic!("nobody asks for io_uring")).unwrap();
        assert!(requested.driver == Driver::Epoll && requested.reason.unwrap().contains("--driver auto"));
    }

    #[test]
    fn a_process_that_may_open_nothing_more_does_not_try_the_other_driver() {
        let full = RingError::Call { name: "io_uring_setup", errno: Errno::MFILE.raw_os_error() };
        assert_eq!(DriverChoice::among(None, || Err(full.clone())), Err(full));
    }
}
