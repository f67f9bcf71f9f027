//! A long-distance link on the loopback interface: TCP proxies that delay all bytes, and that can be cut.

use std::io::{self, Read, Write};
use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::{Arc, Condvar, Mutex, PoisonError, mpsc};
use std::thread;
use std::time::Duration;

use ringmain_tests::clock::Stopwatch;

/// The link between two regions. Its proxies run until the process exits.
#[derive(Clone, Debug)]
pub(super) struct Link {
    /// The delay in each direction.
    delay: Duration,
    is_cut: Arc<(Mutex<bool>, Condvar)>,
}

impl Link {
    pub(super) fn new(delay: Duration) -> Self {
        Self { delay, is_cut: Arc::default() }
    }

    /// Returns an address at which `server` is reached over this link.
    pub(super) fn proxy(&self, server: SocketAddr) -> io::Result<SocketAddr> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let (address, link) = (listener.local_addr()?, self.clone());
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                // An error closes the connection, which is how the client learns of it.
                let _ = TcpStream::connect(server).and_then(|server| {
                    link.forward(client.try_clone()?, server.try_clone()?)?;
                    link.forward(server, client)
                });
            }
        });
        Ok(address)
    }

    /// Cuts or restores the link. A cut link delivers nothing and closes nothing, like a network that drops packets.
    pub(super) fn set_cut(&self, is_cut: bool) {
        let (state, changed) = &*self.is_cut;
        *state.lock().unwrap_or_else(PoisonError::into_inner) = is_cut;
        changed.notify_all();
    }

    fn wait_while_cut(&self) {
        let (state, changed) = &*self.is_cut;
        drop(changed.wait_while(state.lock().unwrap_or_else(PoisonError::into_inner), |is_cut| *is_cut));
    }

    /// Copies one direction of a connection. Reading goes on during the delay, so that it does not limit the throughput.
    fn forward(&self, mut from: TcpStream, mut to: TcpStream) -> io::Result<()> {
        to.set_nodelay(true)?;
        let (sender, chunks) = mpsc::channel();
        thread::spawn(move || {
            let mut buffer = vec![0; 64 << 10];
            while let Ok(length @ 1..) = from.read(&mut buffer)
                && sender.send((Stopwatch::start(), buffer[..length].to_vec())).is_ok()
            {}
        });
        let link = self.clone();
        thread::spawn(move || {
            let sent = chunks.iter().try_for_each(|(since, chunk)| {
                while let Some(left) = since.left_of(link.delay) {
                    thread::park_timeout(left);
                }
                link.wait_while_cut();
                to.write_all(&chunk)
            });
            link.wait_while_cut();
            to.shutdown(Shutdown::Both).and(sent)
        });
        Ok(())
    }
}
