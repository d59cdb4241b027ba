//! Clients that ask for more than they read, and clients that connect and say nothing.

use std::time::Duration;

use tokio::io::AsyncWriteExt as _;
use tokio::net::TcpStream;
use tokio::task::JoinSet;

use crate::chaos::dice::Dice;
use crate::chaos::http;
use crate::chaos::pause;

/// How many there are at once.
const CLIENTS: usize = 40;
/// How long one stays.
const STAYS: Duration = Duration::from_secs(3);

/// Such clients, again and again, until the value is dropped.
pub(crate) fn start(address: &str, dice: &mut Dice) -> JoinSet<()> {
    let mut clients = JoinSet::new();
    for _ in 0..CLIENTS {
        clients.spawn(stall(address.to_owned(), dice.fork()));
    }
    clients
}

async fn stall(address: String, mut dice: Dice) {
    // The document is larger than what the system buffers for a few answers.
    let asks = http::request("GET", "/v1/openapi.json", "", b"").repeat(50);
    loop {
        let mut stream = TcpStream::connect(&address).await.ok();
        if let Some(stream) = &mut stream
            && dice.percent(50)
        {
            // It may be closed, or killed, at any moment.
            let _ = stream.write_all(&asks).await;
        }
        pause(dice.span(STAYS)).await;
    }
}
