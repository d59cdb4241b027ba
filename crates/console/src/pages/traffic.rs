//! The producers on the overview: their messages over time, their refusals, and who is refused or silent.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt::Write as _;

use askama::Template;
use storybus_core::domain::time::Millis;
use storybus_inspect::health::{TRAFFIC_STEP, traffic_start};
use storybus_protocol::finding::{FindingCause, Subject};
use storybus_protocol::health::{FindingList, ProducerHealth};

use super::diagnosis::class;
use crate::link::Link;
use crate::text;
use crate::visit::Visit;

/// The height of the drawing, the width of a step in it, and the least height of a bar.
const HEIGHT: u64 = 100;
const WIDTH: usize = 10;
const LEAST: u64 = 3;
/// The most rules and producers that are listed.
const RULES: usize = 5;
const PRODUCERS: usize = 50;

pub(super) struct Producer {
    pub(super) name: String,
    pub(super) workspace: String,
    pub(super) activity: Link,
    pub(super) state: (&'static str, &'static str),
    pub(super) sentence: String,
}

struct RuleRow {
    rule: String,
    producer: String,
    link: Link,
    count: u64,
}

#[derive(Template)]
#[template(path = "traffic.html")]
pub(super) struct Producers {
    /// The start of each step, with its accepted and refused messages.
    steps: Vec<(String, u64, u64)>,
    accepted: u64,
    refused: u64,
    /// "at least", if some messages were not counted.
    bound: &'static str,
    rules: Vec<RuleRow>,
    /// Those with refusals since their last accepted message.
    pub(super) failing: Vec<Producer>,
    pub(super) silent: Vec<Producer>,
    others: Vec<Producer>,
    has_many_workspaces: bool,
}

fn sentence(v: &Visit, health: &ProducerHealth, cause: Option<&FindingCause>) -> String {
    let time = |at: Millis| v.zone.short(at, v.now);
    let accepted = match (health.last_accepted_at, cause) {
        (
            Some(at),
            Some(FindingCause::Silent {
                longest_pause_seconds,
            }),
        ) => {
            format!(
                "Nothing published since {}; its longest pause before was {}.",
                time(at),
                text::span(longest_pause_seconds)
            )
        }
        (Some(at), _) => format!("Last published at {}.", time(at)),
        (None, _) => "Nothing published lately.".to_owned(),
    };
    match cause {
        Some(FindingCause::Refused { refusals }) => format!(
            "The bus has refused {} since {}, last by the rule {}. {accepted}",
            text::count(refusals.count, "message"),
            time(refusals.first_at),
            refusals.rule
        ),
        _ => accepted,
    }
}

impl Producers {
    pub(super) fn of(v: &Visit, list: &FindingList) -> Self {
        let starts = std::iter::successors(Some(traffic_start(v.now)), |at| Some(at.plus(TRAFFIC_STEP)));
        let mut steps: BTreeMap<_, _> = starts
            .take_while(|at| *at <= v.now)
            .map(|at| (at.0, (0, 0)))
            .collect();
        // The overview has a note for notices that fail.
        let of_traffic =
            (list.findings.iter()).filter(|it| !matches!(it.cause, FindingCause::NoticesFail { .. }));
        let findings: BTreeMap<_, _> = of_traffic.map(|it| (&it.subject, it)).collect();
        let (mut rules, mut failing, mut silent, mut others) =
            (Vec::new(), Vec::new(), Vec::new(), Vec::new());
        for workspace in &list.tenants {
            let tenant = &workspace.tenant;
            let activity = |producer| Link::to("activity").with("w", tenant).with("producer", producer);
            let mut counts = BTreeMap::<_, u64>::new();
            for step in &workspace.traffic {
                let Some(sum) = steps.get_mut(&step.from.0) else {
                    continue;
                };
                *sum = (sum.0 + step.accepted, sum.1 + step.refused);
                for it in &step.rules {
                    *counts.entry((&it.rule, &it.producer_id)).or_default() += it.count;
                }
            }
            rules.extend(counts.into_iter().map(|((rule, id), count)| {
                RuleRow {
                    rule: rule.clone(),
                    producer: (workspace.producers.iter().find(|it| it.client_id == *id))
                        .map_or_else(|| id.to_string(), |it| it.name.clone()),
                    link: activity(id).with("rule", rule),
                    count,
                }
            }));
            for health in &workspace.producers {
                let subject = Subject::Producer {
                    tenant: tenant.clone(),
                    client_id: health.client_id.clone(),
                };
                let finding = findings.get(&subject);
                let state = match finding {
                    Some(finding) => (finding.cause.label(), class(finding.severity)),
                    None if health.disabled => ("Disabled", "plain"),
                    None if health.last_accepted_at.is_some() => ("Fine", "good"),
                    None => ("Idle", "plain"),
                };
                let cause = finding.map(|finding| &finding.cause);
                let group = match cause {
                    Some(FindingCause::Silent { .. }) => &mut silent,
                    Some(_) => &mut failing,
                    None => &mut others,
                };
                group.push(Producer {
                    name: health.name.clone(),
                    workspace: v.workspace_label(tenant.as_str()),
                    activity: activity(&health.client_id),
                    state,
                    sentence: sentence(v, health, cause),
                });
            }
        }
        let bound = if list.tenants.iter().any(|it| it.more_traffic) {
            "at least "
        } else {
            ""
        };
        rules.sort_by_key(|rule| Reverse(rule.count));
        rules.truncate(RULES);
        for list in [&mut failing, &mut silent, &mut others] {
            list.sort_by_cached_key(|producer| producer.name.to_lowercase());
        }
        Self {
            accepted: steps.values().map(|step| step.0).sum(),
            refused: steps.values().map(|step| step.1).sum(),
            steps: (steps.into_iter())
                .map(|(start, (accepted, refused))| (v.zone.short(Millis(start), v.now), accepted, refused))
                .collect(),
            bound,
            rules,
            failing,
            silent,
            others,
            has_many_workspaces: v.workspaces.len() > 1,
        }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.troubled() == 0 && self.others.is_empty()
    }

    /// How many need attention.
    pub(super) fn troubled(&self) -> usize {
        self.failing.len() + self.silent.len()
    }

    fn peak(&self) -> u64 {
        let totals = self.steps.iter().map(|(_, accepted, refused)| accepted + refused);
        totals.max().unwrap_or_default()
    }

    /// The SVG paths of the accepted messages, and of the refused ones on top of them.
    fn bars(&self) -> [String; 2] {
        let (mut paths, peak) = ([String::new(), String::new()], self.peak().max(1));
        for (index, (_, accepted, refused)) in self.steps.iter().enumerate() {
            let mut base = HEIGHT;
            for (path, count) in paths
                .iter_mut()
                .zip([accepted, refused])
                .filter(|(_, count)| **count > 0)
            {
                let height = (count * (HEIGHT - 2 * LEAST) / peak).max(LEAST);
                let _ = write!(
                    path,
                    "M{} {base}v-{height}h{}v{height}z",
                    index * WIDTH + 1,
                    WIDTH - 2
                );
                base -= height;
            }
        }
        paths
    }
}
