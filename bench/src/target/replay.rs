//! For tests: a server that says what a real one was recorded to say.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpListener};
use std::thread::JoinHandle;

/// Says `responses` on one connection after another, and gives what was sent on each.
pub(super) fn serve<const CONNECTIONS: usize>(
    responses: [&'static str; CONNECTIONS],
) -> (SocketAddr, JoinHandle<[String; CONNECTIONS]>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = listener.local_addr().unwrap();
    let sent = std::thread::spawn(move || {
        responses.map(|response| {
            let (mut socket, _) = listener.accept().unwrap();
            socket.write_all(response.as_bytes()).unwrap();
            let mut sent = String::new();
            socket.read_to_string(&mut sent).unwrap();
            sent
        })
    });
    (address, sent)
}
