//! A producer that publishes straight to the bus, without an outbox: one message after the other, each until it is accepted.

use std::time::Duration;

use tokio::net::TcpStream;
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::{Instant, timeout};

use crate::chaos::desk::{self, Written};
use crate::chaos::dice::Dice;
use crate::chaos::http::{self, Raw};
use crate::chaos::pause;
use crate::chaos::processes::Bus;

/// The longest that any request may take: half of the time after which a retry takes a publish over, by default.
const LONGEST: Duration = Duration::from_secs(15);
/// How long it may take until a small disk is full.
const FILLS: Duration = Duration::from_secs(300);
/// How long a message is that fills a disk: the files of a bus have room inside, the more the longer it has run.
const FILLER: usize = 100_000;
/// After this time the producer logs in again. An access token is valid for an hour.
const LOG_IN_AGAIN: Duration = Duration::from_secs(2_400);
/// The story of these messages, beside those of the outbox.
pub(crate) const STORY: i64 = -1;

/// The producer at work.
pub(crate) struct Direct {
    stopping: watch::Sender<bool>,
    /// Whether its messages are long.
    filling: watch::Sender<bool>,
    /// How often the bus had no room.
    without_room: watch::Receiver<u32>,
    publishing: JoinHandle<Vec<Written>>,
}

impl Direct {
    pub(crate) async fn start(bus: &Bus, dice: Dice) -> Self {
        let connection = Connection {
            address: bus.address.clone(),
            log_in: http::log_in_request(
                bus.text("/producer/client_id"),
                bus.text("/producer/client_secret"),
            ),
            token: None,
            stream: None,
        };
        let stopping = watch::Sender::new(false);
        let filling = watch::Sender::new(false);
        let (refused, without_room) = watch::channel(0);
        let publishing = tokio::spawn(publish(
            connection,
            stopping.subscribe(),
            filling.subscribe(),
            refused,
            dice,
        ));
        Self {
            stopping,
            filling,
            without_room,
            publishing,
        }
    }

    /// Publishes long messages until the bus refuses one because its disk is full.
    pub(crate) async fn fills_the_disk(&mut self) {
        self.filling.send_replace(true);
        let before = *self.without_room.borrow_and_update();
        let refused = self.without_room.wait_for(|refused| *refused > before);
        timeout(FILLS, refused)
            .await
            .expect("a full disk")
            .expect("the producer is at work");
        self.filling.send_replace(false);
    }

    /// Ends it after the message that is under way. What was accepted, in its order.
    pub(crate) async fn stop(self) -> Vec<Written> {
        self.stopping.send_replace(true);
        self.publishing.await.expect("every request ends in time")
    }
}

async fn publish(
    mut connection: Connection,
    stopping: watch::Receiver<bool>,
    filling: watch::Receiver<bool>,
    refused: watch::Sender<u32>,
    mut dice: Dice,
) -> Vec<Written> {
    let mut accepted = Vec::new();
    while !*stopping.borrow() {
        let number = i64::try_from(accepted.len()).unwrap_or(0) + 1;
        let message_id = desk::message_id(STORY, number);
        let mut body = desk::snapshot_of(STORY, &message_id, number, &mut dice);
        if *filling.borrow() {
            // Blanks by chance, which hardly become smaller when they are compressed.
            let mut blanks = String::with_capacity(FILLER);
            while blanks.len() < FILLER {
                let mut bits = dice.below(u64::MAX);
                while bits > 0 {
                    blanks.push([' ', '\t', '\n', '\r'][(bits % 4) as usize]);
                    bits /= 4;
                }
            }
            body.insert_str(1, &blanks);
        }
        loop {
            let asked = timeout(LONGEST, connection.publish(&body));
            let answer = asked
                .await
                .expect("an answer, or the end of the connection, in time");
            let told = answer
                .as_ref()
                .map(|answer| String::from_utf8_lossy(answer.body()));
            match (answer.as_ref().map(Raw::status), told) {
                (Some(200 | 202), _) => break,
                // No room, in flight, or no bus at all: the same again is always right.
                // The limit on the size of files looks like a disk that fails, so the outcome may be uncertain.
                (Some(503), Some(told))
                    if told.contains("bus.unavailable") || told.contains("bus.publish_failed") =>
                {
                    refused.send_modify(|refused| *refused += 1);
                }
                (Some(429 | 503) | None, _) => {}
                (Some(409), Some(told)) if told.contains("commit.contention") => {}
                other => panic!("message {number}: {other:?}"),
            }
            pause(dice.span(Duration::from_millis(100))).await;
        }
        accepted.push((message_id, body));
        pause(dice.span(Duration::from_millis(20))).await;
    }
    accepted
}

/// A connection to the bus that is made again when it ends, and an access token.
struct Connection {
    address: String,
    log_in: Vec<u8>,
    token: Option<(Instant, String)>,
    stream: Option<TcpStream>,
}

impl Connection {
    /// The answer to a publish, or the refusal of a token; `None` when the connection ends without one.
    async fn publish(&mut self, body: &str) -> Option<Raw> {
        let mut stream = match self.stream.take() {
            Some(stream) => stream,
            None => TcpStream::connect(&self.address).await.ok()?,
        };
        self.token.take_if(|(since, _)| since.elapsed() > LOG_IN_AGAIN);
        let (_, token) = match &self.token {
            Some(token) => token,
            None => {
                let answer = http::exchange(&mut stream, &self.log_in).await.ok()??;
                if answer.status() != 200 {
                    return Some(answer);
                }
                self.token
                    .insert((Instant::now(), http::access_token(answer.body())))
            }
        };
        let head = format!("authorization: Bearer {token}\r\n");
        let request = http::request("POST", "/v1/jwt/messages", &head, body.as_bytes());
        let answer = http::exchange(&mut stream, &request).await.ok()??;
        self.stream = Some(stream);
        Some(answer)
    }
}
