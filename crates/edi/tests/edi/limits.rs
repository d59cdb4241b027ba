//! The sizes of MDNs and of files of acknowledgments, and a partner's memory.

use std::time::Duration;

use storybus_edi::EdiTransport;
use storybus_sender::outbox::State;
use storybus_sender::transport::Transport as _;

use crate::fixture::Fixture;
use crate::support::{Database, INVOICE, X12_INVOICE};

#[tokio::test]
async fn a_synchronous_mdn_may_have_1_mib() {
    let fixture = Fixture::new(Database::new(None).await, "").await;
    for (key, text, size, state) in [
        ("a", INVOICE, 1_048_576, State::Delivered),
        ("b", X12_INVOICE, 1_048_577, State::Parked),
    ] {
        let mut request = fixture.send(key, text).await;
        let mut mdn = fixture.receipt(&request).await;
        let preamble = format!("{}\r\n", "x".repeat(size - mdn.body().len() - 2));
        *mdn.body_mut() = [preamble.as_bytes(), mdn.body()].concat().into();
        request.answer(&mdn).await;
        let entry = fixture.until(key, |entry| entry.last.outcome.is_some()).await;
        assert_eq!(entry.state, state, "{size}");
    }
}

#[tokio::test]
async fn a_file_of_acknowledgments_may_have_10_000_interchanges() {
    let database = Database::new(None).await;
    for (count, is_read) in [(10_000, true), (10_001, false)] {
        let file = "UNB+UNOC:3+A+B+261005:0930+1'UNZ+0+1'".repeat(count);
        let results = database.store.acknowledge(None, file.as_bytes()).await;
        assert_eq!(results.is_ok(), is_read, "{count}");
    }
}

#[tokio::test]
async fn a_partner_remembers_for_as_long_as_its_settings_say() {
    for (settings, hours) in [("memory = '2h'", 2), ("dedupes = false", 0)] {
        let fixture = Fixture::without_checks(Database::new(None).await, ("as2", ""), settings).await;
        let transport = EdiTransport::new(fixture.acme.clone(), fixture.database.store.clone());
        assert_eq!(transport.memory(), Duration::from_hours(hours), "{settings}");
    }
}
