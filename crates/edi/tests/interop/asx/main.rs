//! The partner ACME on asx-rs, run in the directory of the keys. It opens no socket: the tests do
//! the HTTP, and talk to it in lines of JSON with bodies in base64.
//!
//! - `{type, body}` is a request. The answer is `{status, type, body, booked}`.
//! - `{id, at, payload}` sends a message. It prints `{type, body}`, reads `{status, type, body}`,
//!   and prints `{error}`, which is null if the receipt is valid.

use std::error::Error;
use std::fs::read;
use std::sync::{Arc, Mutex};
use std::time::{Duration, UNIX_EPOCH};

use asx::as4::{As4, Message, UserMessage};
use asx::{BoxFuture, Certificate, HttpClient, KeyPair, LocalParty, MemoryDedup};
use asx::{Partner, Payload, Profile, Reject, Verified};
use base64::prelude::*;
use bytes::Bytes;
use http::header::CONTENT_TYPE;
use http::{HeaderMap, Request, Response};
use http_body_util::{BodyExt as _, Full};
use serde_json::{Value, json};
use tower_service::Service as _;

const PARTY_TYPE: &str = "urn:fdc:peppol.eu:2017:identifiers:ap";

fn next_line() -> Option<Value> {
    serde_json::from_str(&std::io::stdin().lines().next()?.ok()?).ok()
}

fn decode(value: &Value) -> Bytes {
    BASE64_STANDARD.decode(value.as_str().unwrap()).unwrap().into()
}

fn encode(headers: &HeaderMap, body: &[u8]) -> Value {
    let media_type = headers.get(CONTENT_TYPE).map_or("", |it| it.to_str().unwrap());
    json!({"type": media_type, "body": BASE64_STANDARD.encode(body)})
}

#[derive(Debug)]
struct Pipe;

impl HttpClient for Pipe {
    fn send(
        &self,
        request: Request<Bytes>,
    ) -> BoxFuture<'_, Result<Response<Bytes>, Box<dyn Error + Send + Sync>>> {
        Box::pin(async move {
            println!("{}", encode(request.headers(), request.body()));
            let answer = next_line().ok_or("no answer")?;
            Ok(Response::builder()
                .status(u16::try_from(answer["status"].as_u64().unwrap())?)
                .header(CONTENT_TYPE, answer["type"].as_str().unwrap())
                .body(decode(&answer["body"]))?)
        })
    }
}

async fn serve() -> Result<(), Box<dyn Error>> {
    let (ours, theirs) = (read("ACME.crt")?, Certificate::from_pem(&read("HUB.crt")?)?);
    let key = KeyPair::from_pem(&ours, &read("ACME.key")?)?;
    let hub = Partner::new("HUB")
        .party_type(PARTY_TYPE)
        .endpoint("https://127.0.0.1/")
        .signing_cert(theirs.clone())
        .encryption_cert(theirs.clone());
    let acme = LocalParty::new("ACME").party_type(PARTY_TYPE);
    let as4 = As4::builder(Profile::edelivery_1_15())
        .local(acme.signer(key.clone()).decrypter(key))
        .trust_anchor(Certificate::from_pem(&ours)?)
        .trust_anchor(theirs)
        .partner(hub.clone())
        .http_client(Pipe)
        .build()?;
    let booked = Arc::new(Mutex::new(Vec::new()));
    let book = booked.clone();
    let mut inbound = as4.inbound(MemoryDedup::default(), move |message: Verified<UserMessage>| {
        let payloads = message.payloads().iter();
        let encoded = payloads.map(|payload| BASE64_STANDARD.encode(payload.bytes()));
        book.lock().unwrap().extend(encoded);
        async { Ok::<(), Reject>(()) }
    });
    while let Some(line) = next_line() {
        if let Some(id) = line["id"].as_str() {
            let message = Message::to(&hub)
                .service("urn:example:billing")
                .action("invoice")
                .message_id(id)
                .timestamp(UNIX_EPOCH + Duration::from_secs(line["at"].as_u64().unwrap()))
                .payload(Payload::new(decode(&line["payload"]), "application/xml"));
            let error = as4.send(message).await.err().map(|error| error.to_string());
            println!("{}", json!({"error": error}));
        } else {
            let request = Request::post("/")
                .header(CONTENT_TYPE, line["type"].as_str().unwrap())
                .body(Full::new(decode(&line["body"])))?;
            let (head, body) = inbound.call(request).await?.into_parts();
            let mut answer = encode(&head.headers, &body.collect().await?.to_bytes());
            answer["status"] = head.status.as_u16().into();
            answer["booked"] = std::mem::take(&mut *booked.lock().unwrap()).into();
            println!("{answer}");
        }
    }
    Ok(())
}

fn main() -> Result<(), Box<dyn Error>> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_time()
        .build()?;
    runtime.block_on(serve())
}
