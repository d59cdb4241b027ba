//! What a seed draws: the partner's settings, the backlog, and the events.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use storybus_sender::ports::Random;

/// The backlog that only an outage gets. No bound of an outage comes near it.
pub(super) const LARGE_BACKLOG: u32 = 3_000;

/// SplitMix64.
pub(crate) struct Dice(AtomicU64);

impl Dice {
    pub(crate) fn new(seed: u64) -> Self {
        Self(AtomicU64::new(seed))
    }

    fn next(&self) -> u64 {
        let mut mixed = self.0.fetch_add(0x9E37_79B9_7F4A_7C15, Ordering::Relaxed);
        mixed = mixed.wrapping_add(0x9E37_79B9_7F4A_7C15);
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    pub(crate) fn pick<T: Clone>(&self, choices: &[T]) -> T {
        choices[usize::try_from(self.next() % choices.len() as u64).unwrap()].clone()
    }

    pub(crate) fn one_in(&self, count: u64) -> bool {
        self.next().is_multiple_of(count)
    }
}

impl Random for Dice {
    fn fill(&self, bytes: &mut [u8]) {
        bytes.fill_with(|| self.next().to_le_bytes()[0]);
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Protocol {
    Rest,
    As2,
    As4,
}

/// How a request fails.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Failure {
    Status(u16),
    /// 503 with `Retry-After`.
    Maintenance,
    Cut,
}

const GATEWAY_FAILURES: [Failure; 6] = [
    Failure::Status(502),
    Failure::Status(503),
    Failure::Status(504),
    Failure::Status(521),
    Failure::Maintenance,
    Failure::Cut,
];

/// So many requests in each period.
#[derive(Debug, Clone, Copy)]
pub(super) struct RateLimit {
    pub(super) requests: u32,
    pub(super) period: Duration,
    pub(super) has_retry_after: bool,
}

/// The gateway fails every request, from a given one until the faults end.
#[derive(Debug, Clone, Copy)]
pub(super) struct Outage {
    pub(super) after_requests: u32,
    pub(super) failure: Failure,
    /// Whether the partner still gets the requests, and is only too slow for the gateway.
    pub(super) forwards: bool,
}

/// The gateway fails the requests of some documents until the faults end, and now and then any other.
#[derive(Debug, Clone, Copy)]
pub(super) struct Flakiness {
    pub(super) failure: Failure,
}

/// The partner fails on these documents for ever, and books none.
#[derive(Debug, Clone)]
pub(super) struct BadDocuments {
    pub(super) numbers: Range<u32>,
    pub(super) failure: Failure,
}

/// What becomes of a `HEAD` request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum HeadHandling {
    Forwarded,
    AnsweredByGateway,
    Cut,
    /// 502, even while the partner is healthy.
    FailedByGateway,
}

/// By their dotted names, with values in TOML. An empty value leaves the default.
pub(super) type Settings = BTreeMap<&'static str, &'static str>;

#[derive(Debug, Clone)]
pub(super) struct Scenario {
    pub(super) seed: u64,
    pub(super) protocol: Protocol,
    pub(super) settings: Settings,
    pub(super) dedupes: bool,
    pub(super) memory: Duration,
    /// Whether the partner keeps its ids no longer than it has promised.
    pub(super) forgets: bool,
    pub(super) patience: Duration,
    pub(super) backlog: u32,
    pub(super) head: HeadHandling,
    /// How long outages and flakiness last.
    pub(super) faults_end: Duration,
    pub(super) rate_limit: Option<RateLimit>,
    pub(super) flakiness: Option<Flakiness>,
    pub(super) outage: Option<Outage>,
    pub(super) bad: Option<BadDocuments>,
    /// What the operator changes while the faults last.
    pub(super) changes: Settings,
    /// Whether the partner deletes its old key when the operator takes its new certificate.
    pub(super) retires_key: bool,
    /// Whether a script resends what is parked, with the operator's confirmation.
    pub(super) resends: bool,
    /// Only bad documents wait for so long, and then a good one is enqueued.
    pub(super) quiet_time: Option<Duration>,
}

type Choices = &'static [(&'static str, &'static [&'static str])];

const CONNECTION: Choices = &[
    ("timeout", &["'5s'", "'30s'"]),
    ("connect_timeout", &["", "'1s'"]),
    ("concurrency", &["", "1", "4", "8"]),
    ("content_type", &["", "'text/plain'"]),
    ("headers.X-Tenant", &["", "'north'"]),
];
const REST: Choices = &[
    ("method", &["", "'PUT'", "'PATCH'"]),
    ("answers.duplicate", &["", "[208]"]),
];
const EDI: Choices = &[
    ("lease", &["", "'2m'"]),
    ("keep_file_names", &["", "true"]),
    ("retry.first_delay", &["", "'2s'", "'20s'"]),
    ("retry.max_delay", &["", "'1m'"]),
    ("retry.pause", &["", "'30s'"]),
    ("retry.resends", &["", "0", "1"]),
    ("edi.ack.within", &["", "'24h'"]),
];
const AS2: Choices = &[
    ("as2.sign", &["", "'sha-512'", "'none'"]),
    ("as2.encrypt", &["", "'aes-128-cbc'", "'3des'", "'none'"]),
    ("as2.compress", &["", "true"]),
    ("as2.signed_receipt", &["", "false"]),
    ("as2.require_mic", &["", "true"]),
    ("as2.reject_expired", &["", "true"]),
    ("as2.domain", &["", "'hub.example'"]),
    (
        "as2.receipt",
        &["", "", "{ url = 'http://127.0.0.1/mdn', within = '2m' }"],
    ),
];
const AS4: Choices = &[
    ("as4.agreement", &["", "'urn:example:agreement'"]),
    ("as4.conversation_id", &["", "'orders'"]),
    ("as4.properties.branch", &["", "'north'"]),
    ("as4.from_role", &["", "'urn:example:seller'"]),
    ("as4.reject_expired", &["", "true"]),
    ("as4.domain", &["", "'hub.example'"]),
];

impl Scenario {
    pub(super) fn draw(seed: u64) -> Self {
        let dice = Dice::new(seed);
        let protocol = dice.pick(&[Protocol::Rest, Protocol::As2, Protocol::As2, Protocol::As4]);
        let choices = match protocol {
            Protocol::Rest => [CONNECTION, REST].concat(),
            Protocol::As2 => [CONNECTION, EDI, AS2].concat(),
            Protocol::As4 => [CONNECTION, EDI, AS4].concat(),
        };
        let draw_all = || -> Settings {
            choices
                .iter()
                .map(|(name, all)| (*name, dice.pick(all)))
                .collect()
        };
        let mut settings = draw_all();
        settings.insert("trust_retry_after", dice.pick(&["", "", "", "true"]));
        if protocol == Protocol::Rest {
            // These are how the partner knows a message, so the operator leaves them alone.
            settings.insert("key_form", dice.pick(&["", "'bare'"]));
            settings.insert("key_header", dice.pick(&["", "'Request-Key'"]));
        }
        let mut changes = Settings::new();
        if dice.one_in(2) {
            changes = draw_all();
            changes.retain(|_, _| dice.one_in(3));
        }
        if protocol != Protocol::Rest && dice.one_in(2) {
            let renewed = dice.pick(&["own certificate", "partner's certificate"]);
            changes.insert(renewed, "renewed");
        }
        let memory = Duration::from_mins(dice.pick(&[3, 8]));
        let outage = dice.one_in(3).then(|| Outage {
            after_requests: dice.pick(&[0, 1, 3]),
            failure: match dice.one_in(8) {
                true => Failure::Status(500),
                false => dice.pick(&GATEWAY_FAILURES),
            },
            forwards: dice.one_in(3),
        });
        let first_bad = dice.pick(&[1, 3, 12]);
        let mut scenario = Self {
            seed,
            protocol,
            settings,
            dedupes: !dice.one_in(3),
            memory,
            forgets: dice.one_in(2),
            patience: Duration::from_mins(dice.pick(&[5, 5, 24 * 60])),
            backlog: dice.pick(&[4, 12, 24]),
            head: dice.pick(&[
                HeadHandling::Forwarded,
                HeadHandling::Forwarded,
                HeadHandling::AnsweredByGateway,
                HeadHandling::Cut,
            ]),
            faults_end: dice.pick(&[memory / 3, memory * 2]),
            rate_limit: dice.one_in(2).then(|| RateLimit {
                requests: dice.pick(&[1, 3, 10]),
                period: Duration::from_secs(dice.pick(&[1, 10, 60])),
                has_retry_after: dice.one_in(2),
            }),
            flakiness: dice.one_in(3).then(|| Flakiness {
                failure: dice.pick(&GATEWAY_FAILURES),
            }),
            outage,
            bad: dice.one_in(3).then(|| BadDocuments {
                numbers: first_bad..first_bad + dice.pick(&[1, 8]),
                failure: dice.pick(&[
                    Failure::Status(400),
                    Failure::Status(500),
                    Failure::Status(502),
                    Failure::Cut,
                ]),
            }),
            changes,
            retires_key: dice.one_in(3),
            resends: !dice.one_in(3),
            quiet_time: None,
        };
        if scenario.has_recognisable_outage() && !dice.one_in(4) {
            scenario.backlog = LARGE_BACKLOG;
        }
        if scenario.head == HeadHandling::Cut && dice.one_in(2) {
            scenario.head = HeadHandling::FailedByGateway;
        }
        // Otherwise a failure would end the wait of the bad documents, or excuse that of the good one.
        let has_only_bad_documents = scenario.outage.is_none() && scenario.flakiness.is_none();
        if has_only_bad_documents && scenario.rate_limit.is_none() && scenario.dedupes && dice.one_in(2) {
            scenario.draw_quiet_time(&dice);
        }
        scenario
    }

    /// The settings of a seed, with an outage of 60 hours as the only event.
    pub(super) fn draw_weekend(seed: u64) -> Self {
        let dice = Dice::new(!seed);
        Self {
            dedupes: true,
            memory: Duration::from_hours(24),
            patience: Duration::from_hours(24),
            backlog: LARGE_BACKLOG,
            head: HeadHandling::Forwarded,
            faults_end: Duration::from_hours(60),
            outage: Some(Outage {
                after_requests: 0,
                failure: dice.pick(&[Failure::Status(502), Failure::Status(503), Failure::Cut]),
                forwards: false,
            }),
            rate_limit: None,
            flakiness: None,
            bad: None,
            changes: Settings::new(),
            quiet_time: None,
            ..Self::draw(seed)
        }
    }

    /// A healthy partner whose probes fail, with enough bad documents to look like an outage.
    fn draw_quiet_time(&mut self, dice: &Dice) {
        self.quiet_time = Some(Duration::from_mins(dice.pick(&[90, 150])));
        self.head = dice.pick(&[HeadHandling::FailedByGateway, HeadHandling::Cut]);
        self.memory = Duration::from_hours(24);
        self.patience = Duration::from_hours(24);
        self.backlog = dice.pick(&[5, 8]);
        self.bad = Some(BadDocuments {
            numbers: 1..self.backlog + 1,
            failure: dice.pick(&[Failure::Status(502), Failure::Status(504), Failure::Cut]),
        });
    }

    pub(super) fn fails_every_probe(&self) -> bool {
        matches!(self.head, HeadHandling::Cut | HeadHandling::FailedByGateway)
    }

    /// A partner that deduplicates pauses only for a failed probe. If that succeeds, nothing tells an
    /// outage from a backlog of bad messages.
    pub(super) fn has_recognisable_outage(&self) -> bool {
        self.outage.is_some_and(|outage| {
            let fails_probes = self.head != HeadHandling::AnsweredByGateway;
            !self.dedupes || (fails_probes && outage.failure != Failure::Status(500))
        })
    }

    pub(super) fn is_bad(&self, number: u32) -> bool {
        self.bad.as_ref().is_some_and(|bad| bad.numbers.contains(&number))
    }

    pub(super) fn trusts_retry_after(&self) -> bool {
        self.settings["trust_retry_after"] == "true"
    }

    pub(super) fn loses_old_key(&self) -> bool {
        self.retires_key && self.changes.contains_key("partner's certificate")
    }
}
