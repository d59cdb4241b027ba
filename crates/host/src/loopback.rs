//! How a client on this machine reaches a listener.

use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, UdpSocket};

/// The listener's own address, or the loopback if it listens on all addresses.
#[must_use]
pub fn reachable_address(listener: SocketAddr) -> SocketAddr {
    if !listener.ip().is_unspecified() {
        return listener;
    }
    // On some machines `[::]` takes no IPv4, and others have no `::1`.
    match listener.is_ipv6() && has_ipv6_loopback() {
        true => (Ipv6Addr::LOCALHOST, listener.port()).into(),
        false => (Ipv4Addr::LOCALHOST, listener.port()).into(),
    }
}

/// It sends nothing. A bind alone would not tell, since a machine may allow binds to addresses that it lacks.
fn has_ipv6_loopback() -> bool {
    let socket = UdpSocket::bind((Ipv6Addr::LOCALHOST, 0));
    socket
        .and_then(|socket| socket.connect(socket.local_addr()?))
        .is_ok()
}
