//! Reports overdue receipts, missing acknowledgments, rejections and expiring certificates: in the
//! log and as metrics.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use storybus_edi::{Overdue, Partner, Rejection, Store, UnmatchedRejection, Wait, rule};
use storybus_sender::ports::{Clock as _, SystemClock};

use crate::partner_endpoint::{CertificateMetrics, warn_of_certificates};

const COUNT_EVERY: Duration = Duration::from_secs(5);
/// After a count that took long, so many times as long passes before the next.
const SHARE: u32 = 50;
/// The alerts wait for the next count, and a count that has waited for a lock has cost the database nothing.
const LONGEST_PAUSE: Duration = Duration::from_mins(1);
/// A warning that still holds is logged again after this time.
const REMIND: Duration = Duration::from_hours(24);
/// How long a rejection is reported unless its message is released. An alert must end.
const REJECTION_REPORTED: Duration = Duration::from_hours(7 * 24);

type ByTarget = Family<[(&'static str, String); 1], Gauge>;

/// Clones share their values.
#[derive(Debug, Clone, Default)]
pub(super) struct EdiMetrics {
    awaiting: ByTarget,
    overdue_receipts: ByTarget,
    overdue_acknowledgments: ByTarget,
    rejected: ByTarget,
    unmatched: ByTarget,
    certificates: CertificateMetrics,
    receipts: Family<[(&'static str, &'static str); 1], Counter>,
}

impl EdiMetrics {
    pub(super) fn register(registry: &mut Registry) -> Self {
        let all = Self {
            certificates: CertificateMetrics::register(registry),
            ..Self::default()
        };
        for (name, help, family) in [
            (
                "awaiting_receipts",
                "Sent messages without their MDN",
                &all.awaiting,
            ),
            (
                "overdue_receipts",
                "Messages whose MDN is overdue",
                &all.overdue_receipts,
            ),
            (
                "overdue_acknowledgments",
                "Messages whose acknowledgment is overdue",
                &all.overdue_acknowledgments,
            ),
            (
                "rejected_messages",
                "Messages that an acknowledgment has rejected within 7 days, and that are not released",
                &all.rejected,
            ),
            (
                "unmatched_rejections",
                "Rejections that have matched no message within 7 days, and that are not released",
                &all.unmatched,
            ),
        ] {
            registry.register(name, help, family.clone());
        }
        registry.register("receipts", "Posted MDNs by their result", all.receipts.clone());
        all
    }

    pub(super) fn receipt(&self, result: &'static str) {
        self.receipts.get_or_create(&[("result", result)]).inc();
    }

    /// The empty target has the rejections of files that were given without a partner.
    fn set_unmatched(&self, partners: &[Arc<Partner>], rejections: &[UnmatchedRejection]) {
        let mut counts: BTreeMap<&str, i64> = BTreeMap::new();
        for rejection in rejections {
            *counts.entry(&rejection.target).or_default() += 1;
        }
        for target in partners
            .iter()
            .map(|partner| partner.target().as_str())
            .chain([""])
        {
            let gauge = self.unmatched.get_or_create(&[("target", target.to_owned())]);
            gauge.set(counts.get(target).copied().unwrap_or(0));
        }
    }

    fn set(&self, partners: &[Arc<Partner>], counts: &[Overdue], rejections: &[Rejection]) {
        let mut rejected: BTreeMap<&str, i64> = BTreeMap::new();
        for rejection in rejections {
            *rejected.entry(&rejection.target).or_default() += 1;
        }
        let counts: BTreeMap<_, _> = counts
            .iter()
            .map(|count| {
                (
                    (count.target.as_str(), count.wait),
                    (count.waiting, count.overdue),
                )
            })
            .collect();
        for target in partners.iter().map(|partner| partner.target().as_str()) {
            let labels = [("target", target.to_owned())];
            let of = |wait| counts.get(&(target, wait)).copied().unwrap_or_default();
            self.rejected
                .get_or_create(&labels)
                .set(rejected.get(target).copied().unwrap_or(0));
            self.awaiting.get_or_create(&labels).set(of(Wait::Receipt).0);
            self.overdue_receipts
                .get_or_create(&labels)
                .set(of(Wait::Receipt).1);
            self.overdue_acknowledgments
                .get_or_create(&labels)
                .set(of(Wait::Acknowledgment).1);
        }
    }
}

/// Runs until its task is aborted.
pub(super) async fn watch(
    store: Store,
    partners: Vec<Arc<Partner>>,
    metrics: EdiMetrics,
    clock: SystemClock,
) {
    metrics.certificates.set(&partners);
    for family in [
        &metrics.awaiting,
        &metrics.overdue_receipts,
        &metrics.overdue_acknowledgments,
        &metrics.rejected,
        &metrics.unmatched,
    ] {
        family.clear();
    }
    if partners.is_empty() {
        return;
    }
    // An alert sees the first increase only if the series exists before it.
    metrics
        .receipts
        .get_or_create(&[("result", rule::CONTRADICTED)])
        .inc_by(0);
    let mut latest_rejection = None;
    let (mut logged, mut remind_at) = (BTreeMap::new(), Duration::ZERO);
    loop {
        let began = clock.elapsed();
        if began >= remind_at {
            remind_at = began + REMIND;
            logged.clear();
            latest_rejection = None;
            warn_of_certificates(&partners);
        }
        // The relay itself reports a database that fails.
        let now = storybus_edi::now(&clock);
        if let (Ok(counts), Ok(mut rejections)) = (store.overdue(now).await, store.rejections().await) {
            rejections.retain(|rejection| rejection.rejected_at.plus(REJECTION_REPORTED) > now);
            metrics.set(&partners, &counts, &rejections);
            if let Some(latest) = rejections.iter().max_by_key(|rejection| rejection.rejected_at)
                && Some(latest.rejected_at) > latest_rejection
            {
                latest_rejection = Some(latest.rejected_at);
                tracing::warn!(
                    target_name = latest.target,
                    messages = rejections.len(),
                    example = latest.key,
                    "acknowledgments have rejected messages; `storybus outbox list --state rejected` lists them"
                );
            }
            let before = std::mem::take(&mut logged);
            for count in counts {
                let subject = (count.target.clone(), count.wait);
                if count.overdue > before.get(&subject).copied().unwrap_or(0) {
                    warn(&count);
                }
                logged.insert(subject, count.overdue);
            }
        }
        if let Ok(mut unmatched) = store.unmatched_rejections().await {
            unmatched.retain(|rejection| rejection.received_at.plus(REJECTION_REPORTED) > now);
            metrics.set_unmatched(&partners, &unmatched);
        }
        let took = clock.elapsed().saturating_sub(began);
        clock
            .sleep((took * SHARE).clamp(COUNT_EVERY, LONGEST_PAUSE))
            .await;
    }
}

fn warn(count: &Overdue) {
    let what = match count.wait {
        Wait::Receipt => "receipts are overdue; check that the partner reaches the receipt URL",
        Wait::Acknowledgment => {
            "acknowledgments are overdue; ask the partner, since nothing is resent for them"
        }
    };
    tracing::warn!(
        target_name = count.target,
        messages = count.overdue,
        example = count.example,
        "{what}"
    );
}
