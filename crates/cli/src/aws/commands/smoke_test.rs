//! Publishes and receives a message on a live bus as any client would, in a workspace of its own
//! that it removes again.

use std::time::Duration;

use anyhow::{Context, anyhow};
use serde_json::{Value, json};
use storybus_client::ports::{Clock as _, SystemClock};
use storybus_client::text::percent_encoded;
use storybus_client::{BusConfig, Consumer, Error, Operator, Producer, Secret};
use storybus_core::ports::Random as _;
use storybus_host::credentials::Client;
use storybus_server::bus::ports::OsRandom;

use super::say;
use crate::exit::Failure;
use crate::output;
use crate::runtime::block_on;

/// How long a message may be on its way to a queue or to the archive.
const ARRIVAL: Duration = Duration::from_secs(90);
/// How long a creation is repeated after lost answers, and the pause before each attempt.
const PATIENCE: Duration = Duration::from_secs(60);
const PAUSE: Duration = Duration::from_secs(1);

/// Runs the test, and removes what it has made however it ends.
pub(super) fn run(base_url: &str, operator: Client) -> Result<(), Failure> {
    block_on(async { Ok(test(base_url, operator).await?) })
}

async fn test(base_url: &str, operator: Client) -> anyhow::Result<()> {
    say(&format!("base URL: {}/", base_url.trim_end_matches('/'))).map_err(|failure| failure.error)?;
    let operator = Operator::new(config(base_url, operator)?)?
        .on_retry(|retry| output::again(retry.reason, retry.pause));
    let name = format!("storybus deploy-check {}", word());
    let made = create(&operator, "admin/tenants", || json!({"name": name})).await?;
    let tenant = id(&made, "tenant")?;
    let walked = walk(base_url, &operator, &tenant).await;
    let cleared = clear(&operator, &name).await;
    walked?;
    cleared.with_context(|| {
        format!("the workspace {tenant} could not be removed; everything before that works")
    })?;
    say("the workspace is removed again; everything works").map_err(|failure| failure.error)
}

async fn walk(base_url: &str, operator: &Operator, tenant: &str) -> anyhow::Result<()> {
    let say = |line: &str| say(line).map_err(|failure| failure.error);
    let made = create(operator, &format!("admin/tenants/{tenant}/producers"), || {
        // A system belongs to one producer, which may be that of an attempt whose answer was lost.
        let system = format!("deploy-check-{}", word());
        json!({"name": "producer", "system_ids": [system], "message_types": ["*"]})
    })
    .await?;
    let system = made["system_ids"][0].as_str().unwrap_or_default();
    let producer = Producer::new(config(base_url, client(&made)?)?)?
        .on_retry(|retry| output::again(retry.reason, retry.pause));
    let route = format!("admin/tenants/{tenant}/consumers");
    let made = create(operator, &route, || json!({"name": "consumer"})).await?;
    let consumer = Consumer::new(config(base_url, client(&made)?)?)?
        .wait(Duration::from_secs(10))
        .on_retry(|retry| output::again(retry.reason, retry.pause));
    say("workspace, producer and consumer are made")?;

    let (message_id, message) = message(system);
    let message = message.to_string();
    producer.publish(&message).await?;
    if !producer.publish(&message).await?.duplicate {
        return Err(anyhow!(
            "a message that is published again is a duplicate, but this bus answers otherwise"
        ));
    }
    say("published; published again, and known as a duplicate")?;

    let began = SystemClock.elapsed();
    let waited = || SystemClock.elapsed().saturating_sub(began);
    loop {
        let messages = consumer.receive().await?;
        match &messages[..] {
            [one] if one.parse::<Value>()?["message_id"] == *message_id => {
                one.ack().await?;
                break;
            }
            [] if waited() < ARRIVAL => {}
            [] => {
                return Err(anyhow!(
                    "the message did not reach the consumer's queue within {} s: look at the alarms of undelivered messages",
                    ARRIVAL.as_secs()
                ));
            }
            _ => return Err(anyhow!("the consumer received something else than the message")),
        }
    }
    say("received and acknowledged")?;

    let began = SystemClock.elapsed();
    let route = format!("admin/tenants/{tenant}/messages/{message_id}");
    while operator.get::<Value>(&route).await?["archived"] != true {
        if SystemClock.elapsed().saturating_sub(began) > ARRIVAL {
            return Err(anyhow!(
                "the message did not reach the archive within {} s: look at the log of the function archive",
                ARRIVAL.as_secs()
            ));
        }
        SystemClock.sleep(Duration::from_secs(1)).await;
    }
    say("found in the archive")
}

/// Creates something, again if the answer was lost: a gateway answers with its own `503` while a function
/// starts or is throttled. Twice does no harm, because the workspace is removed with all that is in it.
async fn create(operator: &Operator, route: &str, body: impl Fn() -> Value) -> Result<Value, Error> {
    let began = SystemClock.elapsed();
    loop {
        match operator.post(route, &body()).await {
            Err(Error::Unknown { reason }) if SystemClock.elapsed().saturating_sub(began) < PATIENCE => {
                output::again(&reason, PAUSE);
                SystemClock.sleep(PAUSE).await;
            }
            created => return created,
        }
    }
}

/// Removes the workspaces of this name with all that is in them: more than one if the answer to the
/// creation was lost.
async fn clear(operator: &Operator, name: &str) -> anyhow::Result<()> {
    let mut route = "admin/tenants?limit=1000".to_owned();
    loop {
        let page: Value = operator.get(&route).await?;
        let all = page["tenants"].as_array().into_iter().flatten();
        for workspace in all.filter(|workspace| workspace["name"] == name) {
            clear_one(operator, &id(workspace, "tenant")?).await?;
        }
        match page["next"].as_str() {
            Some(next) => route = format!("admin/tenants?limit=1000&after={}", percent_encoded(next)),
            None => return Ok(()),
        }
    }
}

async fn clear_one(operator: &Operator, tenant: &str) -> anyhow::Result<()> {
    for kind in ["consumers", "producers"] {
        let route = format!("admin/tenants/{tenant}/{kind}");
        let there: Value = operator.get(&route).await?;
        for connection in there[kind].as_array().into_iter().flatten() {
            let id = id(connection, "client_id")?;
            delete(operator, &format!("{route}/{id}")).await?;
        }
    }
    Ok(delete(operator, &format!("admin/tenants/{tenant}")).await?)
}

/// Deletes something that an earlier attempt may have deleted.
async fn delete(operator: &Operator, route: &str) -> Result<(), Error> {
    match operator.delete(route).await {
        Err(Error::Rejected(rejection)) if rejection.status == 404 => Ok(()),
        deleted => deleted,
    }
}

fn config(base_url: &str, client: Client) -> anyhow::Result<BusConfig> {
    let secret = client
        .client_secret
        .with_context(|| format!("there is no secret of {}", client.client_id))?;
    Ok(BusConfig::new(base_url, client.client_id, Secret::new(secret)))
}

fn client(made: &Value) -> anyhow::Result<Client> {
    Ok(Client {
        client_id: id(made, "client_id")?,
        client_secret: Some(id(made, "client_secret")?),
        system_id: None,
    })
}

fn id(of: &Value, member: &str) -> anyhow::Result<String> {
    let text = of[member].as_str().map(str::to_owned);
    text.with_context(|| format!("an answer has no {member}: is that a bus?"))
}

/// Eight digits that nobody else has.
fn word() -> String {
    let mut bytes = [0; 4];
    OsRandom.fill(&mut bytes);
    bytes.iter().map(|b| format!("{b:02x}")).collect()
}

/// A snapshot of a story that nobody tells.
fn message(system: &str) -> (String, Value) {
    let (message_id, story) = (uuid(), uuid());
    let message = json!({
        "som_version": "1.0.0",
        "message_id": message_id,
        "correlation_id": story,
        "message_type": "story.context",
        "timestamp": "2026-01-01T00:00:00Z",
        "originating_system": {"system_id": system, "system_type": "ncs"},
        "topic": "som.story.context",
        "payload": {
            "story_id": story,
            "slug": "DEPLOY-CHECK",
            "headline": "A check of the bus",
            "story_type": "ACTIVE",
            "lifecycle": {"phase": "DEVELOPING", "phase_entered_at": "2026-01-01T00:00:00Z"},
            "sequence_number": 1,
            "updated_at": "2026-01-01T00:00:00Z",
        },
    });
    (message_id, message)
}

/// A random UUID (RFC 9562 §5.4).
fn uuid() -> String {
    let mut b = [0_u8; 16];
    OsRandom.fill(&mut b);
    b[6] = b[6] & 0x0f | 0x40;
    b[8] = b[8] & 0x3f | 0x80;
    let hex: String = b.iter().map(|b| format!("{b:02x}")).collect();
    [&hex[..8], &hex[8..12], &hex[12..16], &hex[16..20], &hex[20..]].join("-")
}

#[cfg(test)]
mod tests {
    use std::io::{BufRead as _, BufReader, Read as _, Write as _};
    use std::net::{TcpListener, TcpStream};
    use std::sync::{Arc, Mutex};

    use super::*;

    /// Reads a request: its first line without the protocol, and its body.
    fn read(stream: &TcpStream) -> (String, Value) {
        let mut reader = BufReader::new(stream);
        let mut line = || {
            let mut line = String::new();
            reader.read_line(&mut line).unwrap();
            line.trim_end().to_owned()
        };
        let first = line().trim_end_matches(" HTTP/1.1").to_owned();
        let mut length = 0;
        loop {
            let header = line().to_ascii_lowercase();
            if header.is_empty() {
                break;
            }
            if let Some(value) = header.strip_prefix("content-length: ") {
                length = value.parse().unwrap();
            }
        }
        let mut body = vec![0; length];
        reader.read_exact(&mut body).unwrap();
        (first, serde_json::from_slice(&body).unwrap_or_default())
    }

    /// A gateway that loses the answer to the first workspace, and creates no producer. Returns its URL and
    /// what was asked.
    fn gateway() -> (String, Arc<Mutex<Vec<String>>>) {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/v1", listener.local_addr().unwrap());
        let asked = Arc::new(Mutex::new(Vec::new()));
        let log = asked.clone();
        std::thread::spawn(move || {
            let mut created = Vec::new();
            for mut stream in listener.incoming().flatten() {
                let (request, body) = read(&stream);
                let (status, answer) = match request.trim_start_matches("POST /v1/") {
                    "oauth/token" => (200, json!({"access_token": "x", "expires_in": 3600})),
                    "admin/tenants" => {
                        created.push(json!({"tenant": format!("w{}", created.len()), "name": body["name"]}));
                        let status = if created.len() == 1 { 502 } else { 201 };
                        (status, created[created.len() - 1].clone())
                    }
                    "GET /v1/admin/tenants?limit=1000" => {
                        let mut all = vec![json!({"tenant": "other", "name": "Harbour News"})];
                        all.extend(created.iter().cloned());
                        (200, json!({ "tenants": all }))
                    }
                    list if list.starts_with("GET ") => (200, json!({})),
                    // Both are gone already.
                    deleted if deleted.starts_with("DELETE ") => (404, json!({})),
                    _ => (400, json!({})),
                };
                log.lock().unwrap().push(request);
                let answer = answer.to_string();
                let head = format!(
                    "HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {}",
                    answer.len()
                );
                write!(stream, "{head}\r\n\r\n{answer}").unwrap();
            }
        });
        (url, asked)
    }

    #[test]
    fn a_workspace_whose_answer_was_lost_is_created_again_and_both_are_removed() {
        let (url, asked) = gateway();
        let operator = Client {
            client_id: "o1".to_owned(),
            client_secret: Some("correct-horse-battery-staple".to_owned()),
            system_id: None,
        };
        let failure = run(&url, operator).unwrap_err().to_string();
        assert!(failure.contains("400"), "{failure}");
        let asked = asked.lock().unwrap();
        let of = |start: &str| {
            let found = asked.iter().filter(|request| request.starts_with(start));
            found.cloned().collect::<Vec<_>>()
        };
        assert_eq!(
            of("POST /v1/admin/tenants").len(),
            3,
            "two workspaces and a producer"
        );
        assert_eq!(
            of("DELETE "),
            ["DELETE /v1/admin/tenants/w0", "DELETE /v1/admin/tenants/w1"]
        );
    }
}
