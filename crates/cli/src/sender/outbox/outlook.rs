//! The next step of an unfinished message: the reason why it waits, and the id of a resend.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use storybus_edi::{Partner, ResendId, Store};
use storybus_sender::outbox::{Entry, Filter, GatewayOutage, Outbox, State};

use crate::exit::Failure;
use crate::sender::settings::Purpose;
use crate::sender::settings::failed;
use crate::sender::{edi, partners};

/// A relay that probes tries a message at least this often, so an older failure holds nothing back.
const LONGEST_PROBING: Duration = Duration::from_hours(1);

#[derive(Debug, Args)]
pub(super) struct RelaySettingsArgs {
    /// Tell from the relay's partners in this TOML file whether an EDI message gets a new id [default: partners.toml, if it can be read]
    #[arg(long, value_name = "FILE")]
    partners: Option<PathBuf>,
}

impl RelaySettingsArgs {
    /// The command works without the settings, so only a file that was named must be usable.
    pub(super) fn edi_partner(&self, target: &str) -> Result<Option<Arc<Partner>>, Failure> {
        let all = match &self.partners {
            Some(path) => {
                let all = partners::read(path, Purpose::Receive)?;
                all.require(path, |name| name.as_str() == target)?;
                all
            }
            None => partners::read(Path::new(partners::DEFAULT_FILE), Purpose::Receive).unwrap_or_default(),
        };
        Ok(all.edi.into_iter().find(|it| it.target().as_str() == target))
    }
}

/// [`Store::resend_ids`], with the command's error.
pub(super) async fn resend_ids(
    outbox: &Outbox,
    entries: &[Entry],
    partner: Option<&Partner>,
) -> Result<Vec<Option<ResendId>>, Failure> {
    let ids = Store::new(outbox.clone()).resend_ids(entries, partner).await;
    ids.map_err(|error| edi::failed(&outbox.address(), &error))
}

/// The first message of the order group in which a pending message waits, when that is another.
pub(super) async fn first_of_group(outbox: &Outbox, entry: &Entry) -> Result<Option<String>, Failure> {
    let (State::Pending, Some(_)) = (entry.state, &entry.order_group) else {
        return Ok(None);
    };
    let filter = Filter {
        target: Some(entry.target.clone()),
        group: entry.order_group.clone(),
        ..Filter::default()
    };
    let line = outbox
        .list(&filter, 1)
        .await
        .map_err(|error| failed(outbox, &error))?;
    Ok(line
        .into_iter()
        .map(|first| first.key)
        .find(|first| *first != entry.key))
}

/// The outage for which relays probe this target, and hold back its messages.
pub(super) async fn probed_outage(outbox: &Outbox, target: &str) -> Result<Option<GatewayOutage>, Failure> {
    let outages = outbox
        .gateway_outages()
        .await
        .map_err(|error| failed(outbox, &error))?;
    Ok(outages
        .into_iter()
        .find(|it| it.target == target && it.since_attempt < LONGEST_PROBING))
}
