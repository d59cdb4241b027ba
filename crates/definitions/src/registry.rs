//! What definitions need from a bus.

use std::sync::LazyLock;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};
use storybus_core::ops::admin::{Members, Purpose, members_of};
use storybus_protocol::Violation;
use storybus_protocol::admin::{
    ClientSecret, ConsumerMembers, Limits, OperatorMembers, ProducerMembers, TenantMembers, Warning,
};

/// Settings by their names in the operator API, `name` included.
pub type Settings = Map<String, Value>;

/// What a definition describes.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Kind {
    /// A workspace.
    Workspace,
    /// A producer in a workspace.
    Producer,
    /// A consumer in a workspace.
    Consumer,
    /// An operator.
    Operator,
}

impl Kind {
    /// The noun. Its first letter is that of the ids.
    #[must_use]
    pub fn noun(self) -> &'static str {
        match self {
            Self::Workspace => "workspace",
            Self::Producer => "producer",
            Self::Consumer => "consumer",
            Self::Operator => "operator",
        }
    }

    /// Whether a request means the same without this setting.
    #[must_use]
    pub fn is_default(self, key: &str, value: &Value) -> bool {
        static DEFAULTS: LazyLock<[(Kind, Settings); 4]> = LazyLock::new(|| {
            [
                (Kind::Workspace, members_of(&TenantMembers::defaults())),
                (Kind::Producer, members_of(&ProducerMembers::defaults())),
                (Kind::Consumer, members_of(&ConsumerMembers::defaults())),
                (Kind::Operator, members_of(&OperatorMembers::defaults())),
            ]
        });
        value.is_null()
            || DEFAULTS
                .iter()
                .any(|(kind, defaults)| *kind == self && defaults.get(key) == Some(value))
    }

    /// Names one in a message, such as `consumer "web" in "Harbour News"`.
    #[must_use]
    pub fn describe(self, name: &str, workspace: Option<&str>) -> String {
        let short = |text: &str| text.chars().take(200).collect::<String>();
        let place = workspace.map(|workspace| format!(" in {:?}", short(workspace)));
        format!("{} {:?}{}", self.noun(), short(name), place.unwrap_or_default())
    }
}

/// A workspace or client as the file wants it.
#[derive(Debug, Clone)]
pub struct Entry {
    /// What it is.
    pub kind: Kind,
    /// Its fixed id.
    pub id: Option<String>,
    /// Its fixed secret.
    pub secret: Option<ClientSecret>,
    /// Every setting, with defaults for those that the file leaves out.
    pub settings: Settings,
    /// `paused` and `disabled`, if the file has them. They have no default: `apply` must not undo
    /// what an operator did during an incident.
    pub(super) state: Settings,
    /// The names of the settings that the file has.
    pub(super) written: Vec<String>,
    /// The index of its workspace among the entries.
    pub(super) parent: Option<usize>,
}

/// Settings as a request of the operator API.
pub fn request<M: Members>(settings: &Settings) -> serde_json::Result<M> {
    M::deserialize(settings)
}

/// Runs a check of the core on settings, as the request of their kind.
macro_rules! check {
    ($kind:expr, $settings:expr, $check:ident($($argument:expr)?)) => {
        match $kind {
            Kind::Workspace => request::<TenantMembers>($settings).map(|members| members.$check($($argument)?)),
            Kind::Producer => request::<ProducerMembers>($settings).map(|members| members.$check($($argument)?)),
            Kind::Consumer => request::<ConsumerMembers>($settings).map(|members| members.$check($($argument)?)),
            Kind::Operator => request::<OperatorMembers>($settings).map(|members| members.$check($($argument)?)),
        }
    };
}

fn in_words(faults: serde_json::Result<Vec<Violation>>) -> Vec<String> {
    let line = |fault: Violation| {
        format!(
            "{}: {}",
            fault.path.unwrap_or_default().trim_start_matches('/'),
            fault.message
        )
    };
    faults.map_or_else(
        |error| vec![error.to_string()],
        |faults| faults.into_iter().map(line).collect(),
    )
}

impl Entry {
    /// What is wrong with it on every bus. `tenants` may have names, which only a plan can resolve.
    pub(super) fn faults(&self) -> Vec<String> {
        let mut settings = self.settings.clone();
        settings.remove("tenants");
        // Only a plan knows whether the operator is new, and so needs a role.
        if self.kind == Kind::Operator {
            settings.entry("role").or_insert("viewer".into());
        }
        in_words(check!(self.kind, &settings, faults(Purpose::Create)))
    }

    /// What a bus with these limits refuses of the settings that are written.
    pub(super) fn faults_on(&self, written: &Settings, limits: &Limits) -> Vec<String> {
        in_words(check!(self.kind, written, faults_on(limits)))
    }

    pub(super) fn warnings(&self) -> Vec<Warning> {
        check!(self.kind, &self.settings, warnings()).unwrap_or_default()
    }
}

/// A workspace or client as the bus has it.
#[derive(Debug, Clone)]
pub struct Existing {
    /// What it is.
    pub kind: Kind,
    /// The id of a producer's or consumer's workspace.
    pub tenant: Option<String>,
    /// Its id.
    pub id: String,
    /// Its settings and state. Other members are ignored.
    pub settings: Settings,
}

/// A new workspace or client.
#[derive(Debug)]
pub struct Created {
    /// Its id.
    pub id: String,
    /// A client's first secret.
    pub secret: Option<ClientSecret>,
}

/// The workspaces and clients of a bus. `tenant` is the workspace of a producer or consumer.
#[async_trait]
pub trait Registry: Send {
    /// Why a call failed.
    type Error: Send;

    /// The operator who applies the definitions, unless the bus does it itself.
    fn caller(&self) -> Option<String>;

    /// The limits of the bus.
    async fn limits(&mut self) -> Result<Limits, Self::Error>;

    /// Whether a deleted workspace has left messages under this id.
    async fn has_history(&mut self, _workspace: &str) -> Result<bool, Self::Error> {
        Ok(false)
    }

    /// Whether a client has any secret.
    async fn can_log_in(&mut self, client: &Existing) -> Result<bool, Self::Error>;

    /// Lists all of a kind.
    async fn list(&mut self, kind: Kind, tenant: Option<&str>) -> Result<Vec<Existing>, Self::Error>;

    /// Creates one.
    async fn create(&mut self, tenant: Option<&str>, entry: &Entry) -> Result<Created, Self::Error>;

    /// Replaces the settings that `changed` has, and leaves the others.
    async fn update(&mut self, changed: &Existing) -> Result<(), Self::Error>;

    /// Whether a client has this secret.
    async fn has_secret(&mut self, client: &Existing, secret: &ClientSecret) -> Result<bool, Self::Error>;

    /// Makes this the only secret of a client.
    async fn set_secret(&mut self, client: &Existing, secret: &ClientSecret) -> Result<(), Self::Error>;
}

/// Reads all workspaces and clients.
pub async fn inventory<R: Registry>(registry: &mut R) -> Result<Vec<Existing>, R::Error> {
    let mut all = registry.list(Kind::Operator, None).await?;
    for workspace in registry.list(Kind::Workspace, None).await? {
        for kind in [Kind::Producer, Kind::Consumer] {
            all.extend(registry.list(kind, Some(&workspace.id)).await?);
        }
        all.push(workspace);
    }
    Ok(all)
}

pub(super) fn name(settings: &Settings) -> &str {
    settings.get("name").and_then(Value::as_str).unwrap_or_default()
}

pub(super) fn texts<'a>(settings: &'a Settings, list: &str) -> Vec<&'a str> {
    let texts = settings.get(list).and_then(Value::as_array);
    texts.into_iter().flatten().filter_map(Value::as_str).collect()
}

pub(super) fn system_ids(settings: &Settings) -> Vec<&str> {
    texts(settings, "system_ids")
}

/// The workspaces of an operator.
pub(super) fn workspaces(settings: &Settings) -> Vec<&str> {
    texts(settings, "tenants")
}
