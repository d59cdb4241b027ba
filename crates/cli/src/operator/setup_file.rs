//! `--setup-file`: the shell commands for the vendor of a new producer or consumer.

use std::path::{Path, PathBuf};

use clap::Args;
use storybus_protocol::client_setup::{self, FirstCommand};

use super::api::Api;
use crate::env;
use crate::exit::Failure;
use crate::output::secret::SecretFile;
use crate::settings::BusArgs;

/// Where the secret of a new producer or consumer goes.
#[derive(Debug, Clone, Args)]
pub struct LoginFile {
    #[command(flatten)]
    secret: SecretFile,
    /// Write shell commands for the client's vendor to a new file (mode 600) instead of printing the secret: the variables of
    /// storybus env, and a first command
    #[arg(long, value_name = "FILE", conflicts_with = "secret_file")]
    setup_file: Option<PathBuf>,
}

/// All that the commands need besides the client's id and secret.
pub(super) struct VendorSetup<'a> {
    url: &'a str,
    workspace_id: String,
    ca_file: Option<String>,
    command: FirstCommand,
}

impl LoginFile {
    pub(super) fn path(&self) -> Option<&Path> {
        self.setup_file.as_deref().or(self.secret.secret_file.as_deref())
    }

    /// `None` if the file is to have only the secret.
    pub(super) fn setup<'a>(
        &self,
        api: &'a Api,
        bus: &BusArgs,
        command: FirstCommand,
    ) -> Result<Option<VendorSetup<'a>>, Failure> {
        if self.setup_file.is_none() {
            return Ok(None);
        }
        Ok(Some(VendorSetup {
            url: &api.url,
            workspace_id: api.workspace_id()?.to_string(),
            ca_file: env::ca_file(bus)?,
            command,
        }))
    }
}

impl VendorSetup<'_> {
    pub(super) fn commands(&self, client_id: &str, secret: &str) -> String {
        let mut variables = client_setup::variables(self.url, client_id, secret);
        variables.push((client_setup::WORKSPACE, &self.workspace_id));
        variables.extend(self.ca_file.as_deref().map(|file| (env::CA_FILE, file)));
        self.command.with_variables(&variables)
    }
}
