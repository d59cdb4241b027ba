//! storybus over HTTP/1.1. The environment has the access tokens and the path of the queue.

use std::env::var;

use crate::wire::{Queue, Result, Wire};

pub(crate) struct Client {
    wire: Wire,
    producer_token: String,
    consumer_token: String,
    queue: String,
    handles: Vec<String>,
}

impl Client {
    pub(crate) fn new(wire: Wire) -> Result<Self> {
        Ok(Self {
            wire,
            producer_token: var("PRODUCER_TOKEN")?,
            consumer_token: var("CONSUMER_TOKEN")?,
            queue: var("QUEUE_PATH")?,
            handles: Vec::new(),
        })
    }
}

/// The body of the answer, which must have this status.
fn request(wire: &mut Wire, target: &str, token: &str, body: &str, status: &str) -> Result<String> {
    let length = body.len();
    wire.send(format!(
        "{target} HTTP/1.1\r\nhost: bus\r\nauthorization: Bearer {token}\r\ncontent-length: {length}\r\n\r\n{body}"
    ))?;
    let (first, mut length) = (wire.line()?, 0);
    loop {
        match wire.line()?.split_once(": ") {
            Some(("content-length", value)) => length = value.parse()?,
            Some(_) => {}
            None => break,
        }
    }
    let answer = String::from_utf8(wire.bytes(length)?)?;
    match first.split(' ').nth(1) == Some(status) {
        true => Ok(answer),
        false => Err(format!("{target}: {first} {answer}").into()),
    }
}

impl Queue for Client {
    fn publish(&mut self, body: &str) -> Result<()> {
        let target = "POST /v1/jwt/messages";
        request(&mut self.wire, target, &self.producer_token, body, "202").map(drop)
    }

    fn publish_batch(&mut self, bodies: &[String]) -> Result<()> {
        let (target, lines) = ("POST /v1/jwt/messages:batch", bodies.join("\n"));
        let answer = request(&mut self.wire, target, &self.producer_token, &lines, "200")?;
        match answer.matches(r#""status":202"#).count() == bodies.len() {
            true => Ok(()),
            false => Err(answer.into()),
        }
    }

    fn receive(&mut self, most: usize, wait: bool) -> Result<usize> {
        let target = format!("GET {}/messages?max={most}&wait={}", self.queue, u8::from(wait));
        let answer = request(&mut self.wire, &target, &self.consumer_token, "", "200")?;
        let handles = answer.split(r#""receipt_handle":""#).skip(1);
        let handles = handles.filter_map(|rest| Some(format!("{:?}", rest.split_once('"')?.0)));
        self.handles = handles.collect();
        Ok(self.handles.len())
    }

    fn acknowledge(&mut self) -> Result<()> {
        let target = format!("POST {}/ack", self.queue);
        let body = format!(r#"{{"receipt_handles":[{}]}}"#, self.handles.join(","));
        let answer = request(&mut self.wire, &target, &self.consumer_token, &body, "200")?;
        match answer.contains(r#""failed":[]"#) {
            true => Ok(()),
            false => Err(answer.into()),
        }
    }
}
