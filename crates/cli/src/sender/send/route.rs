//! The transport to the target of `storybus send`.

use std::path::Path;
use std::sync::Arc;

use storybus_edi::{EdiTransport, Partner, Store};
use storybus_sender::message::Target;
use storybus_sender::ports::SystemClock;
use storybus_sender::transport::Transport;

use super::SendArgs;
use super::printer::Printer;
use crate::exit::Failure;
use crate::sender::partners::{self, DEFAULT_FILE};
use crate::sender::settings::{self, BUS};

pub(super) struct Route {
    pub(super) transport: Arc<dyn Transport>,
    pub(super) edi: Option<Arc<Partner>>,
}

impl Route {
    pub(super) fn to(
        target: &Target,
        args: &SendArgs,
        store: &Store,
        printer: &Printer,
    ) -> Result<Self, Failure> {
        if target.as_str() == BUS {
            if args.partners.is_some() {
                printer.note("--partners has no effect here: --target names the partner to send to");
            }
            return Ok(Self {
                transport: Arc::new(settings::bus(&args.bus)?),
                edi: None,
            });
        }
        let default = Some(Path::new(DEFAULT_FILE)).filter(|file| file.exists());
        let file = args.partners.as_deref().or(default);
        let partners = file.map(|file| partners::read(file, args.call.purpose()));
        let partners = partners.transpose()?.unwrap_or_default();
        if let Some(file) = file {
            partners.require(file, |name| name == target)?;
        }
        if let Some((_, rest)) = partners.rest.into_iter().find(|(name, _)| name == target) {
            return Ok(Self {
                transport: rest,
                edi: None,
            });
        }
        let Some(partner) = partners
            .edi
            .into_iter()
            .find(|partner| partner.target() == target)
        else {
            return Err(Failure::unusable(format_args!(
                "there is no partner {target}: name it in the file of --partners, with a table [partners.{target}]"
            )));
        };
        let now = storybus_edi::now(&SystemClock);
        for warning in partner
            .certificates()
            .filter_map(|certificate| certificate.warning(now))
        {
            printer.note(&format!("{target}: {warning}"));
        }
        Ok(Self {
            transport: Arc::new(EdiTransport::new(partner.clone(), store.clone())),
            edi: Some(partner),
        })
    }
}
