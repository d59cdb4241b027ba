//! `storybus listen`: forwards a consumer's messages to a local program, as signed webhooks.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context;
use clap::Args;
use storybus_client::ports::{Clock as _, SystemClock};
use storybus_client::{BusConfig, Consumer, Error, Message, message_id_of};
use storybus_core::domain::networks::Networks;
use storybus_core::domain::trace_context::TraceContext;
use storybus_core::domain::webhook::{LONGEST_TIMEOUT, Outcome, Reply, SigningKey, Webhook};
use storybus_core::ports::Endpoints as _;
use storybus_host::signals::Stop;
use storybus_protocol::admin::ClientSecret;
use storybus_protocol::time::Millis;
use storybus_webhook::HttpEndpoints;

use crate::exit::{self, Failure};
use crate::output::json::plain;
use crate::output::{self, refusals};
use crate::runtime::block_on;
use crate::settings::{BusArgs, Who};
use crate::text_file;

/// How long a message stays hidden for one request.
const VISIBILITY: Duration = Duration::from_secs(45);
/// The pause before a message is forwarded again, and the longest that the program may ask for.
const PAUSE: Duration = Duration::from_secs(2);
const LONGEST_PAUSE: Duration = Duration::from_secs(300);
/// How long the bus has to take a message back after Ctrl-C.
const LAST_CALL: Duration = Duration::from_secs(5);

/// `storybus listen`.
#[derive(Debug, Args)]
#[command(
    after_help = "It pulls as the consumer, which must have no push endpoint of its own, and posts one message at a time with the headers of push
delivery. The signing secret is printed at the start, and stays the same while the consumer's client secret does.

A 2xx acknowledges the message. A rejection (such as 400 or 422) counts towards the dead letters. 410 ends the command. After any
other failure the same message is sent again every 2 s, or after Retry-After, so you can restart your program. All stories wait
meanwhile.

Exit codes: 0 after Ctrl-C; 1 the program answered 410; 3 rejected by the bus; 2 a flag or the credentials cannot be used.

Example:
  storybus listen --forward http://localhost:3000/hook"
)]
pub struct ListenArgs {
    /// URL of your program
    #[arg(long, value_name = "URL", value_parser = parse_url)]
    forward: String,
    /// Sign with the secret (whsec_…) in this file
    #[arg(long, value_name = "FILE")]
    push_secret_file: Option<PathBuf>,
    /// The bus.
    #[command(flatten)]
    bus: BusArgs,
}

fn parse_url(text: &str) -> Result<String, &'static str> {
    match Networks::all().endpoint(text) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err("give a URL such as http://localhost:3000/hook, without a user name"),
    }
}

/// Runs it.
pub fn listen(args: &ListenArgs) -> Result<u8, Failure> {
    let (config, authorities) = args.bus.config(Who::Consumer)?;
    let key = signing_key(args, &config)?;
    let consumer = Consumer::with_authorities(config, &authorities)
        .map_err(|error| Failure::new(exit::UNUSABLE, error))?;
    let forwarder = Forwarder {
        consumer: (consumer.max(1).visibility(VISIBILITY).patience(Duration::MAX))
            .on_retry(|retry| output::again(retry.reason, retry.pause)),
        endpoints: HttpEndpoints::new(Networks::all()),
        url: &args.forward,
        keys: [key],
    };
    output::note(&format!("forwarding to {}; Ctrl-C stops", args.forward));
    block_on(async {
        let stop = Stop::listen().context("cannot listen for signals")?;
        let mut held = None;
        let ended = tokio::select! {
            () = stop.requested() => Ok(exit::DONE),
            ended = forwarder.run(&mut held) => ended,
        };
        // Otherwise the next start would wait for its visibility timeout.
        if let Some(message) = held {
            let _ = tokio::time::timeout(LAST_CALL, message.nack(Duration::ZERO)).await;
        }
        ended
    })
}

fn signing_key(args: &ListenArgs, config: &BusConfig) -> Result<SigningKey, Failure> {
    let secret = match &args.push_secret_file {
        Some(file) => {
            let read = text_file::read(file, 1024).map_err(|e| Failure::unusable(e.of(file.display())))?;
            ClientSecret(read.text.trim().to_owned())
        }
        None => {
            let secret = SigningKey::secret_derived_from(config.client_secret.expose());
            output::text(&format!("signing secret: {}\n", secret.0))?;
            secret
        }
    };
    SigningKey::of(&secret).ok_or_else(|| {
        Failure::unusable(
            "--push-secret-file: the secret must be whsec_ followed by 24 to 64 bytes in base64",
        )
    })
}

struct Forwarder<'a> {
    consumer: Consumer,
    endpoints: HttpEndpoints,
    url: &'a str,
    keys: [SigningKey; 1],
}

impl Forwarder<'_> {
    /// Forwards until something fails. `held` is the message that is not settled yet.
    async fn run(&self, held: &mut Option<Message>) -> Result<u8, Failure> {
        loop {
            *held = self.consumer.receive().await.map_err(|e| self.failed(e))?.pop();
            if let Some(message) = held {
                self.forward(message).await?;
            }
            *held = None;
        }
    }

    async fn forward(&self, message: &Message) -> Result<(), Failure> {
        let id = message_id_of(message.envelope().as_bytes()).and_then(|id| id.parse().ok());
        let trace = message.traceparent.as_deref();
        let webhook = Webhook {
            message_id: id.context("a message has no message_id; is the URL of the bus right?")?,
            body: message.envelope().to_owned().into(),
            redelivery: message.redelivery.clone(),
            trace: trace.and_then(|parent| TraceContext::of_headers(parent, message.tracestate.as_deref())),
        };
        let settled = loop {
            let now = Millis(i64::try_from(SystemClock.since_epoch().as_millis()).unwrap_or_default());
            let reply = self
                .endpoints
                .post(webhook.signed(self.url, &self.keys, now), LONGEST_TIMEOUT)
                .await;
            let (result, asked) = match &reply {
                Reply::Answered { status, retry_after } => (status.to_string(), *retry_after),
                Reply::Silent(why) => (plain(why), None),
            };
            output::text(&format!(
                "{}  {}  {result}\n",
                webhook.message_id, message.message_type
            ))?;
            let pause = asked.unwrap_or_default().clamp(PAUSE, LONGEST_PAUSE);
            match reply.outcome() {
                Outcome::Delivered => break message.ack().await,
                Outcome::Rejected => break message.nack(PAUSE).await,
                Outcome::Gone => {
                    return Err(anyhow::anyhow!("the program answered 410 Gone; its messages wait").into());
                }
                // The message stays ours, so that these attempts do not count as receives.
                Outcome::Throttled | Outcome::Failed => match message.nack(pause + VISIBILITY).await {
                    Ok(()) => SystemClock.sleep(pause).await,
                    lost => break lost,
                },
            }
        };
        match settled {
            // Its visibility timeout is over, so it comes again.
            Ok(()) | Err(Error::Unsettled(_)) => Ok(()),
            Err(error) => Err(self.failed(error)),
        }
    }

    fn failed(&self, error: Error) -> Failure {
        refusals::failed(error, &self.consumer.client_id(), "")
    }
}
