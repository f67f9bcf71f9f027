//! Lets a protocol save its progress on a request that takes several iterations. The request stays at the front of the connection's receive
//! buffer meanwhile, and the saved state is dropped with the connection.

use core::any::Any;

use ringmain_shard::event::ConnectionId;

use super::components::Clients;

impl Clients {
    /// Saves the progress on a connection's request, which continues in a later iteration.
    pub fn save_partial_request(&mut self, id: ConnectionId, state: impl Any + Send + Sync) {
        if let Some(connection) = self.connections.get_mut(&id) {
            connection.partial_request = Some(Box::new(state));
        }
    }

    /// Returns the saved state if it is a `T`.
    pub fn partial_request<T: Any>(&self, id: ConnectionId) -> Option<&T> {
        self.connections.get(&id)?.partial_request.as_ref()?.downcast_ref()
    }

    /// Removes and returns the saved state if it is a `T`.
    pub fn take_partial_request<T: Any>(&mut self, id: ConnectionId) -> Option<T> {
        let state = self.connections.get_mut(&id)?.partial_request.take_if(|state| state.is::<T>())?;
        state.downcast().ok().map(|state| *state)
    }
}
