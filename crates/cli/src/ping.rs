//! `storybus ping`: a health check that needs no credentials.

use std::env;
use std::sync::Arc;
use std::time::Duration;

use anyhow::anyhow;
use clap::Args;
use http::Method;
use serde_json::{Value, json};
use storybus_client::http::{Authorities, Http, NoReplyKind, Options, Tls};
use storybus_client::ports::{Clock as _, SystemClock};
use storybus_host::loopback::reachable_address;
use tokio::time::{Instant, timeout};

use crate::exit::{self, Failure};
use crate::output::json::plain;
use crate::output::times::patience;
use crate::output::{self, refusals};
use crate::runtime::block_on;
use crate::serve::parse_addr;
use crate::settings::{BusArgs, USUAL_ADDRESS};

const ATTEMPT: Duration = Duration::from_secs(5);
const PAUSE: Duration = Duration::from_millis(100);
const HELD: &str = "held";
const MAX_ANSWER: usize = 64 * 1024;

/// `storybus ping`.
#[derive(Debug, Args)]
#[command(
    after_help = "It asks /healthz, which checks the store. Where that route is not served, as behind a proxy or on AWS, it checks only that
the API answers. Without a URL, a profile or a credentials file it asks http://127.0.0.1:8787.

Exit codes: 0 the bus is up, also if it is held after a restore; 1 it is not; 2 a flag cannot be used.

Examples:
  storybus ping
  storybus ping --url http://localhost:8787 --patience 30s"
)]
pub struct PingArgs {
    /// How long to wait for the bus to come up, in seconds or as 90s, 10m or 1h30m
    #[arg(long, value_name = "SPAN", default_value = "0", value_parser = patience)]
    patience: Duration,
    /// Ask the bus at STORYBUS_ADDR instead of a URL, and expect the certificate in STORYBUS_TLS_CERT if that is set; for a container's health check
    #[arg(long)]
    local: bool,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten)]
    bus: BusArgs,
}

/// Runs it.
pub fn ping(args: &PingArgs) -> Result<u8, Failure> {
    let result = block_on(async {
        let began = Instant::now();
        loop {
            match attempt(args).await {
                Err(failure) if failure.code == exit::FAILED && began.elapsed() < args.patience => {
                    SystemClock.sleep(PAUSE).await
                }
                result => return result,
            }
        }
    });
    match (&result, args.json) {
        (Ok((url, status)), true) => output::value(&json!({"url": url, "status": status}))?,
        (Ok((url, HELD)), false) => output::text(&format!(
            "{url} is up, but held after a restore: storybus restores show lists the steps\n"
        ))?,
        (Ok((url, status)), false) => output::text(&format!("{url} is {status}\n"))?,
        (Err(failure), true) => output::document(&refusals::document(failure))?,
        (Err(_), false) => {}
    }
    result.map(|_| exit::DONE)
}

/// Which certificate the bus may have.
enum ServerTrust {
    Issued(Authorities),
    /// The bus's own certificate, which rarely names the address that it listens on.
    Pinned(Tls),
}

/// The base URL of the bus that `serve` starts with this process's variables.
fn local_bus() -> Result<(String, ServerTrust), Failure> {
    let variable = |name| {
        let value = env::var(name).ok().filter(|value| !value.trim().is_empty())?;
        Some(value.trim_end_matches(['\r', '\n']).to_owned())
    };
    let address = parse_addr(variable("STORYBUS_ADDR").as_deref().unwrap_or(USUAL_ADDRESS))
        .map_err(|why| Failure::unusable(format!("STORYBUS_ADDR: {why}")))?;
    let address = reachable_address(address);
    let Some(file) = variable("STORYBUS_TLS_CERT") else {
        return Ok((
            format!("http://{address}/v1/"),
            ServerTrust::Issued(Authorities::default()),
        ));
    };
    let chain =
        Authorities::from_file(file).map_err(|why| Failure::unusable(format!("STORYBUS_TLS_CERT: {why}")))?;
    Ok((
        format!("https://{address}/v1/"),
        ServerTrust::Pinned(Tls::default().pin_all(chain)),
    ))
}

fn named_bus(bus: &BusArgs) -> Result<(String, ServerTrust), Failure> {
    let sources = bus.sources()?;
    let base = sources.url()?;
    let authorities = sources
        .authorities()
        .map_err(|error| Failure::new(exit::UNUSABLE, error))?;
    Ok((base, ServerTrust::Issued(authorities)))
}

/// The base URL and its status. The URL is read each time: a starting bus still writes its file.
async fn attempt(args: &PingArgs) -> Result<(String, &'static str), Failure> {
    let (base, trust) = if args.local {
        local_bus()?
    } else {
        named_bus(&args.bus)?
    };
    let status = timeout(ATTEMPT, status(&base, &trust)).await;
    match status.unwrap_or_else(|_| Err(format!("no answer within {} s", ATTEMPT.as_secs()))) {
        Ok(status) => Ok((base, status)),
        Err(why) => Err(anyhow!("{base} is not up: {}", plain(&why)).into()),
    }
}

async fn status(base: &str, trust: &ServerTrust) -> Result<&'static str, String> {
    let url = base.parse().map_err(|_| "this is not a valid URL")?;
    let clock = Arc::new(SystemClock);
    let http = match trust {
        ServerTrust::Issued(authorities) => Http::for_bus(&url, authorities, Options::default(), clock)?,
        ServerTrust::Pinned(tls) => Http::for_partner(&url, tls, Options::default(), clock)?,
    };
    let (status, health) = get(&http, &format!("{base}../healthz")).await?;
    if status == 503 && health["status"] == "unavailable" {
        return Err("its store cannot be read or written; check its log and its disk".to_owned());
    }
    // Other programs have a /healthz, too.
    match get(&http, &format!("{base}.well-known/jwks.json")).await? {
        (200, keys) if keys["keys"].is_array() => Ok(if health["held"] == true {
            HELD
        } else if health["status"] == "ok" {
            "healthy"
        } else {
            "reachable"
        }),
        (status @ 500.., _) => Err(format!("it answers with status {status}")),
        (status, _) => Err(refusals::foreign(status)),
    }
}

async fn get(http: &Http, url: &str) -> Result<(u16, Value), String> {
    let url = url.parse().map_err(|_| "this is not a valid URL")?;
    let request = http
        .request(Method::GET, url)
        .build()
        .map_err(|error| error.to_string())?;
    match http.exchange(request, MAX_ANSWER).await {
        Ok(reply) => Ok((
            reply.status,
            serde_json::from_slice(&reply.body).unwrap_or_default(),
        )),
        Err(failed) => Err(match failed.kind {
            NoReplyKind::ConnectionRefused => "the connection was refused; is the bus running?".to_owned(),
            NoReplyKind::NoTls => "it does not use TLS: try http://".to_owned(),
            _ => failed.detail,
        }),
    }
}
