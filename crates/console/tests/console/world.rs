//! A bus with a console, and a browser without JavaScript.

use std::cell::Cell;
use std::sync::Arc;
use std::time::Duration;

use http::{HeaderMap, Request};
use serde_json::{Value, json};
use storybus_api::{Api, Body, Context, Iam, Outcome};
use storybus_console::{Console, entrances};
use storybus_core::ops::jobs::Stepped;
use storybus_core::{Bus, Ports, Settings};
use storybus_testkit::executor::run;
use storybus_testkit::{FakeClock, Memory, MemoryRates, SeededRandom};

use crate::provider::Provider;

pub(crate) struct Page {
    pub(crate) status: u16,
    pub(crate) headers: HeaderMap,
    pub(crate) html: String,
    /// What the host writes into its log.
    pub(crate) outcome: Option<Outcome>,
}

pub(crate) fn unescape(html: &str) -> String {
    let entities = [
        ("&#34;", "\""),
        ("&#39;", "'"),
        ("&#60;", "<"),
        ("&#62;", ">"),
        ("&#38;", "&"),
        ("&amp;", "&"),
    ];
    entities
        .into_iter()
        .fold(html.to_owned(), |text, (entity, character)| {
            text.replace(entity, character)
        })
}

impl Page {
    pub(crate) fn header(&self, name: &str) -> &str {
        self.headers.get(name).map_or("", |value| value.to_str().unwrap())
    }

    pub(crate) fn cookie(&self) -> String {
        self.header("set-cookie").split(';').next().unwrap().to_owned()
    }

    /// The text of the main part, with single spaces.
    pub(crate) fn text(&self) -> String {
        let main = self.html.split_once("<main").map_or("", |(_, main)| main);
        let text: String = main
            .split('<')
            .filter_map(|part| Some(part.split_once('>')?.1))
            .collect();
        unescape(&text.split_whitespace().collect::<Vec<_>>().join(" "))
    }

    /// The same without the choices of filters, which name every mark.
    pub(crate) fn text_of_list(&self) -> String {
        let text = self.text();
        text.split_once("Consumer behind Search").unwrap().1.to_owned()
    }

    #[track_caller]
    pub(crate) fn says(&self, text: &str) -> &Self {
        assert!(
            self.text().contains(text),
            "{text:?} is not in {} {}",
            self.status,
            self.text()
        );
        self
    }

    /// The action of the first form of the main part, and the fields that a browser would send.
    pub(crate) fn form(&self) -> (String, Vec<(String, String)>) {
        let form = self
            .html
            .split_once("<main")
            .unwrap()
            .1
            .split_once("<form")
            .unwrap()
            .1;
        let attribute = |tag: &str, name: &str| {
            Some(unescape(
                tag.split_once(&format!(" {name}=\""))?.1.split('"').next()?,
            ))
        };
        let (mut fields, mut select) = (Vec::new(), None);
        for (tag, text) in form
            .split("</form>")
            .next()
            .unwrap()
            .split('<')
            .filter_map(|part| part.split_once('>'))
        {
            let (name, value) = (attribute(tag, "name"), attribute(tag, "value"));
            match tag.split(' ').next().unwrap() {
                "input" if !tag.contains("\"checkbox\"") || tag.ends_with(" checked") => {
                    fields.extend(name.zip(value))
                }
                "textarea" => fields.extend(name.zip(Some(unescape(text).replace('\n', "\r\n")))),
                "select" => select = name,
                "option" if tag.ends_with(" selected") => fields.extend(select.clone().zip(value)),
                _ => {}
            }
        }
        (attribute(form, "action").unwrap(), fields)
    }

    /// Every link: its address, and what follows that.
    pub(crate) fn links(&self) -> impl Iterator<Item = (String, &str)> {
        let links = self
            .html
            .split(" href=\"")
            .skip(1)
            .filter_map(|part| part.split_once('"'));
        links.map(|(address, rest)| {
            (
                unescape(address).split('#').next().unwrap().to_owned(),
                rest.split("</a>").next().unwrap(),
            )
        })
    }

    #[track_caller]
    pub(crate) fn link(&self, text: &str) -> String {
        self.says(text)
            .links()
            .find(|(_, label)| label.contains(text))
            .unwrap()
            .0
    }
}

#[derive(Clone, Default)]
pub(crate) struct Client {
    pub(crate) id: String,
    pub(crate) secret: String,
}

/// A workspace with a producer and a consumer.
pub(crate) struct Room {
    pub(crate) id: String,
    /// The name of everything in it, and its system id.
    name: String,
    pub(crate) producer: Client,
    pub(crate) consumer: Client,
}

impl Room {
    /// A page about the consumer.
    pub(crate) fn page(&self, page: &str) -> String {
        format!("{page}?w={}&id={}", self.id, self.consumer.id)
    }
}

pub(crate) struct World {
    pub(crate) clock: FakeClock,
    pub(crate) admin: Client,
    pub(crate) provider: Arc<Provider>,
    pub(crate) api: Api,
    messages: Cell<u64>,
}

pub(crate) fn encoded(fields: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new())
        .extend_pairs(fields)
        .finish()
}

impl World {
    pub(crate) fn new() -> Self {
        Self::with_ports(|_| ())
    }

    pub(crate) fn with_ports(change: impl FnOnce(&mut Ports)) -> Self {
        let clock = FakeClock::automatic();
        let engine = Arc::new(Memory::new(Arc::new(clock.clone())));
        let mut ports = storybus_testkit::ports(
            &engine.stores(),
            Arc::new(clock.clone()),
            Arc::new(SeededRandom::new(7)),
        );
        ports.rates = Arc::new(MemoryRates::default());
        change(&mut ports);
        let bus = Bus::new(ports, Settings::default()).with_test_endpoints(Arc::new(crate::pushes::Quoting));
        let first = run(bus.registry().operator_bootstrap("Ada", Default::default()))
            .unwrap()
            .unwrap();
        let provider = Arc::new(Provider::new(clock.clone()));
        let console = Console::new(bus.clone(), Some(provider.clone()));
        Self {
            clock,
            provider,
            admin: Client {
                id: first.connection.id.into(),
                secret: first.secret.secret,
            },
            api: Api::new(bus)
                .with(entrances())
                .with(console.pages())
                .with(console.sign_in()),
            messages: Cell::new(0),
        }
    }

    pub(crate) fn wait(&self, seconds: u64) {
        self.clock.advance(Duration::from_secs(seconds));
    }

    pub(crate) fn send(&self, method: &str, path: &str, headers: &[(&str, &str)], body: &str) -> Page {
        let request = headers
            .iter()
            .fold(Request::builder().method(method).uri(path), |r, (name, value)| {
                r.header(*name, *value)
            });
        let context = Context {
            source: "192.0.2.1".to_owned(),
            deadline: self.clock.now().plus(Duration::from_secs(15)),
            iam: Iam::Unchecked,
        };
        let (head, body) = run(self.api.handle(
            request.body(Body::Complete(body.to_owned().into())).unwrap(),
            context,
        ))
        .into_parts();
        Page {
            status: head.status.as_u16(),
            outcome: head.extensions.get().cloned(),
            headers: head.headers,
            html: String::from_utf8(body.into()).unwrap(),
        }
    }

    pub(crate) fn get(&self, cookie: &str, page: &str) -> Page {
        self.send(
            "GET",
            &format!("/console/{page}"),
            &[("cookie", cookie), ("sec-fetch-site", "none")],
            "",
        )
    }

    pub(crate) fn post(&self, cookie: &str, page: &str, fields: &[(&str, &str)]) -> Page {
        self.send(
            "POST",
            &format!("/console/{page}"),
            &[("cookie", cookie), ("sec-fetch-site", "same-origin")],
            &encoded(fields),
        )
    }

    pub(crate) fn try_to_sign_in(&self, id: &str, secret: &str) -> Page {
        self.post("", "session", &[("client_id", id), ("client_secret", secret)])
    }

    /// The cookie of a new session.
    pub(crate) fn sign_in(&self, client: &Client) -> String {
        self.try_to_sign_in(&client.id, &client.secret).cookie()
    }

    /// Opens `sso`. Returns the cookie of the attempt, and the page that the provider sends the browser to.
    pub(crate) fn begin_sso(&self, cookie: &str, next: &str) -> (String, String) {
        let begun = self.get(cookie, &format!("sso?next={next}"));
        (begun.cookie(), Provider::authorize(begun.header("location")))
    }

    /// Single sign-on from its start to its end.
    pub(crate) fn sso(&self) -> Page {
        let (attempt, back) = self.begin_sso("", "overview");
        self.get(&attempt, &back)
    }

    /// Sends a page's form as a browser does, with what was typed in place of those fields.
    pub(crate) fn submit(&self, cookie: &str, page: &Page, typed: &[(&str, &str)]) -> Page {
        let (action, fields) = page.form();
        let kept = fields
            .iter()
            .filter(|(name, _)| typed.iter().all(|(other, _)| name != other));
        let kept = kept.map(|(name, value)| (name.as_str(), value.as_str()));
        self.post(
            cookie,
            &action,
            &kept.chain(typed.iter().copied()).collect::<Vec<_>>(),
        )
    }

    pub(crate) fn token(&self, client: &Client) -> Value {
        let form = encoded(&[
            ("grant_type", "client_credentials"),
            ("client_id", &client.id),
            ("client_secret", &client.secret),
        ]);
        serde_json::from_str(
            &self
                .send(
                    "POST",
                    "/v1/oauth/token",
                    &[("content-type", "application/x-www-form-urlencoded")],
                    &form,
                )
                .html,
        )
        .unwrap()
    }

    /// A call of the API.
    pub(crate) fn call(&self, client: &Client, method: &str, path: &str, body: Value) -> Value {
        let bearer = format!("Bearer {}", self.token(client)["access_token"].as_str().unwrap());
        serde_json::from_str(
            &self
                .send(
                    method,
                    &format!("/v1/{path}"),
                    &[("authorization", &bearer)],
                    &body.to_string(),
                )
                .html,
        )
        .unwrap_or_default()
    }

    pub(crate) fn manage(&self, method: &str, path: &str, body: Value) -> Value {
        self.call(&self.admin, method, &format!("admin/{path}"), body)
    }

    pub(crate) fn audit(&self) -> Value {
        self.manage("GET", "audit", json!({}))["entries"].take()
    }

    pub(crate) fn create(&self, path: &str, members: Value) -> Client {
        let created = self.manage("POST", path, members);
        let [id, secret] =
            ["client_id", "client_secret"].map(|name| created[name].as_str().unwrap().to_owned());
        Client { id, secret }
    }

    pub(crate) fn room(&self, name: &str) -> Room {
        let id = self.manage("POST", "tenants", json!({"name": name}))["tenant"]
            .as_str()
            .unwrap()
            .to_owned();
        Room {
            producer: self.create(
                &format!("tenants/{id}/producers"),
                json!({"name": name, "system_ids": [name], "message_types": ["*"]}),
            ),
            consumer: self.create(&format!("tenants/{id}/consumers"), json!({"name": name})),
            name: name.to_owned(),
            id,
        }
    }

    /// The next snapshot of the room's story.
    pub(crate) fn snapshot(&self, room: &Room, headline: &str) -> Value {
        let n = self.messages.get() + 1;
        self.messages.set(n);
        json!({
            "som_version": "1.0.0",
            "message_id": format!("0199a1c4-7a2e-7b31-8c55-{n:012}"),
            "correlation_id": "0199a1c4-7a2e-7b31-9c55-000000000001",
            "message_type": "story.context",
            "timestamp": "2026-09-11T16:41:00Z",
            "originating_system": {"system_id": room.name, "system_type": "ncs"},
            "topic": "som.story.context",
            "payload": {
                "story_id": room.name, "slug": headline, "headline": headline, "story_type": "PLANNED",
                "sequence_number": n, "updated_at": "2026-09-11T10:00:00Z",
            },
        })
    }

    pub(crate) fn publish(&self, room: &Room, message: Value) -> Value {
        self.call(&room.producer, "POST", "jwt/messages", message)
    }

    /// Publishes a snapshot a second later, which the consumer rejects. Returns its id.
    pub(crate) fn dead_letter(&self, room: &Room, headline: &str, reason: &str) -> String {
        self.wait(1);
        let accepted = self.publish(room, self.snapshot(room, headline));
        assert_eq!(accepted["accepted"], true, "{accepted}");
        let queue = format!("tenants/{}/consumers/{}", room.id, room.consumer.id);
        let received = self.call(&room.consumer, "GET", &format!("{queue}/messages"), json!({}));
        self.call(
            &room.consumer,
            "POST",
            &format!("{queue}/reject"),
            json!({"receipt_handles": [received["messages"][0]["receipt_handle"]], "reason": reason}),
        );
        accepted["message_id"].as_str().unwrap().to_owned()
    }

    pub(crate) fn consumer(&self, room: &Room, members: Value) -> Client {
        self.create(&format!("tenants/{}/consumers", room.id), members)
    }

    /// Acknowledges all that waits, or rejects it with this reason. Returns the envelopes.
    pub(crate) fn settle_all(&self, room: &Room, consumer: &Client, reason: Option<&str>) -> Vec<Value> {
        let (queue, mut envelopes) = (
            format!("tenants/{}/consumers/{}", room.id, consumer.id),
            Vec::new(),
        );
        while let Some(message) =
            self.call(consumer, "GET", &format!("{queue}/messages?max=1"), json!({}))["messages"].get(0)
        {
            let mut body = json!({"receipt_handles": [message["receipt_handle"]]});
            let verb = reason
                .inspect(|reason| body["reason"] = json!(reason))
                .map_or("ack", |_| "reject");
            self.call(consumer, "POST", &format!("{queue}/{verb}"), body);
            envelopes.push(message["envelope"].clone());
        }
        envelopes
    }

    pub(crate) fn finish_jobs(&self) {
        for job in run(self.api.bus().jobs_unfinished()).unwrap() {
            while run(self.api.bus().job_step(&job)).unwrap() == Stepped::Goes {}
        }
    }
}
