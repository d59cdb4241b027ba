//! Resolves what people type to ids, and ids to the names that people read.

use std::collections::BTreeMap;

use storybus_client::{ClientRef, Document, Lookup, Named, Pager};
use storybus_protocol::admin::{Consumer, Operator, Producer, Tenant};
use storybus_protocol::id::{ConnectionId, ConnectionKind};
use storybus_protocol::rule;
use storybus_verify::ScratchWorkspace;

use super::api::Api;
use super::flags::Paging;
use crate::exit::Failure;
use crate::output::Cell;
use crate::output::json::plain;
use crate::output::refusals::refused;

/// A workspace or a kind of client.
pub(super) trait Resource: Named {
    /// The noun in messages. With an `s` it is the command.
    const NOUN: &'static str;
    const NOT_FOUND_RULE: &'static str;
    const IN_WORKSPACE: bool;

    /// All of them; of producers and consumers, those in the command's workspace.
    fn pager(api: &Api) -> Result<Pager<Self>, Failure>;

    /// The name and the id, for people.
    fn label(&self) -> String {
        label(self.name(), self.id())
    }
}

impl Resource for Tenant {
    const NOUN: &'static str = "workspace";
    const NOT_FOUND_RULE: &'static str = rule::TENANT_NOT_FOUND;
    const IN_WORKSPACE: bool = false;

    fn pager(api: &Api) -> Result<Pager<Self>, Failure> {
        Ok(api.operator.workspaces())
    }
}

impl Resource for Producer {
    const NOUN: &'static str = "producer";
    const NOT_FOUND_RULE: &'static str = rule::PRODUCER_NOT_FOUND;
    const IN_WORKSPACE: bool = true;

    fn pager(api: &Api) -> Result<Pager<Self>, Failure> {
        Ok(api.operator.producers(api.workspace_id()?))
    }
}

impl Resource for Consumer {
    const NOUN: &'static str = "consumer";
    const NOT_FOUND_RULE: &'static str = rule::CONSUMER_NOT_FOUND;
    const IN_WORKSPACE: bool = true;

    fn pager(api: &Api) -> Result<Pager<Self>, Failure> {
        Ok(api.operator.consumers(api.workspace_id()?))
    }
}

impl Resource for Operator {
    const NOUN: &'static str = "operator";
    const NOT_FOUND_RULE: &'static str = rule::OPERATOR_NOT_FOUND;
    const IN_WORKSPACE: bool = false;

    fn pager(api: &Api) -> Result<Pager<Self>, Failure> {
        Ok(api.operator.operators())
    }
}

fn label(name: &str, id: &str) -> String {
    format!("{} ({id})", plain(name))
}

/// A producer, consumer or operator.
pub(super) enum Client {
    Producer(Producer),
    Consumer(Box<Consumer>),
    Operator(Operator),
}

impl Client {
    pub(super) fn id(&self) -> &str {
        match self {
            Self::Producer(producer) => producer.id(),
            Self::Consumer(consumer) => consumer.id(),
            Self::Operator(operator) => operator.id(),
        }
    }

    pub(super) fn name(&self) -> &str {
        match self {
            Self::Producer(producer) => producer.name(),
            Self::Consumer(consumer) => consumer.name(),
            Self::Operator(operator) => operator.name(),
        }
    }

    pub(super) fn label(&self) -> String {
        label(self.name(), self.id())
    }

    pub(super) fn reference(&self) -> ClientRef<'_> {
        match self {
            Self::Producer(producer) => ClientRef::Producer(producer.tenant.as_str(), producer.id()),
            Self::Consumer(consumer) => ClientRef::Consumer(consumer.tenant.as_str(), consumer.id()),
            Self::Operator(operator) => ClientRef::Operator(operator.id()),
        }
    }
}

/// Names by their ids.
#[derive(Debug, Default)]
pub(super) struct Names {
    by_id: BTreeMap<String, String>,
    /// How many have each name.
    counts: BTreeMap<String, usize>,
}

impl Names {
    pub(super) fn of<T: Named>(all: &[Document<T>]) -> Self {
        let mut names = Self::default();
        for one in all {
            names.by_id.insert(one.id().to_owned(), one.name().to_owned());
            *names.counts.entry(one.name().to_owned()).or_default() += 1;
        }
        names
    }

    pub(super) fn ids(&self) -> impl Iterator<Item = &str> {
        self.by_id.keys().map(String::as_str)
    }

    /// The name of an id, if no other has the same name.
    pub(super) fn only(&self, id: &str) -> Option<&str> {
        let name = self.by_id.get(id)?;
        (self.counts.get(name) == Some(&1)).then_some(name)
    }

    /// The text itself if it is a known id, or else the id of the only one with this name.
    pub(super) fn id<'a>(&'a self, text: &'a str) -> Option<&'a str> {
        if self.by_id.contains_key(text) {
            return Some(text);
        }
        let (id, _) = self.by_id.iter().find(|(_, name)| *name == text)?;
        self.only(id).map(|_| id.as_str())
    }

    /// For a table: the name if it is unique, or else the id.
    pub(super) fn cell(&self, id: &str) -> Cell {
        Cell::new(self.only(id).unwrap_or(id))
    }

    /// For a field: the name with the id.
    pub(super) fn field(&self, id: &str) -> Cell {
        Cell::new(
            self.by_id
                .get(id)
                .map_or_else(|| id.to_owned(), |name| label(name, id)),
        )
    }
}

impl Api {
    /// The names of a kind. If the bus does not list them, the output shows ids.
    pub(super) fn names<T: Resource>(&self) -> Names {
        if self.consumer.is_some() || self.producer.is_some() {
            return Names::default();
        }
        self.all::<T>().map(|all| Names::of(&all)).unwrap_or_default()
    }

    pub(super) fn all<T: Resource>(&self) -> Result<Vec<Document<T>>, Failure> {
        Ok(self.list(T::pager(self)?, &Paging::ALL)?.entries)
    }

    /// The id of the workspace that was named, or else of the only one.
    pub(super) fn workspace_id(&self) -> Result<&str, Failure> {
        if let Some(id) = self.resolved_workspace.get() {
            return Ok(id);
        }
        let workspace = match &self.workspace {
            Some(text) => self.named::<Tenant>(text)?,
            None => self.only_workspace()?,
        };
        Ok(self.resolved_workspace.get_or_init(|| workspace.id().to_owned()))
    }

    /// Whether a profile or a credentials file has chosen the workspace, which a user may not know.
    pub(super) fn has_default_workspace(&self) -> bool {
        self.workspace.is_some() && !self.narrowed
    }

    /// The workspaces that a command without `--workspace` may mean. That is no scratch workspace of a
    /// running test, unless the bus has no other.
    pub(super) fn lasting_workspaces(&self) -> Result<Vec<Document<Tenant>>, Failure> {
        let (scratch, lasting): (Vec<_>, Vec<_>) =
            (self.all::<Tenant>()?.into_iter()).partition(|it| ScratchWorkspace::is_scratch_name(&it.name));
        Ok(if lasting.is_empty() { scratch } else { lasting })
    }

    fn only_workspace(&self) -> Result<Document<Tenant>, Failure> {
        match self.lasting_workspaces()?.as_slice() {
            [only] => Ok(only.clone()),
            [] => Err(Failure::unusable(
                "there is no workspace yet: storybus workspaces create NAME",
            )),
            several => Err(Failure::unusable(format!(
                "which workspace? Give --workspace or STORYBUS_WORKSPACE: {}",
                choices(several)
            ))),
        }
    }

    /// The one with this id, or else the only one with this name.
    pub(super) fn named<T: Resource>(&self, text: &str) -> Result<Document<T>, Failure> {
        let Lookup {
            mut matches, others, ..
        } = self.call(T::pager(self)?.find(text))?;
        if matches.len() > 1 {
            let labels = matches.iter().map(|one| one.label()).collect();
            return Err(ambiguous(T::NOUN, text, labels));
        }
        let place = match (T::IN_WORKSPACE, self.has_default_workspace()) {
            (true, true) => " in the default workspace (choose another with --workspace)",
            (true, false) => " in this workspace",
            (false, _) => "",
        };
        matches.pop().ok_or_else(|| {
            let why = format!(
                "there is no {} {:?}{place}; {}",
                T::NOUN,
                plain(text),
                choices(&others)
            );
            refused(T::NOT_FOUND_RULE, why)
        })
    }

    /// The client with this id, or else the only one with this name, of any kind.
    pub(super) fn client(&self, text: &str) -> Result<Client, Failure> {
        let of_kind = |kind| match kind {
            ConnectionKind::Operator => self.visible_operators(text).map(Option::unwrap_or_default),
            ConnectionKind::Producer => self.matching(text, Client::Producer),
            ConnectionKind::Consumer => self.matching(text, |it| Client::Consumer(Box::new(it))),
        };
        // A name such as `paul` has the form of a producer's id, and its operator needs no workspace.
        if let Ok(id) = text.parse::<ConnectionId>()
            && (id.kind() == ConnectionKind::Operator || self.workspace_id().is_ok())
            && let Some(client) = of_kind(id.kind())?.into_iter().find(|client| client.id() == text)
        {
            return Ok(client);
        }
        let operators = self.visible_operators(text)?;
        let sees_operators = operators.is_some();
        let mut matches = operators.unwrap_or_default();
        // An operator has no workspace, so it is found without one.
        if matches.is_empty() || self.workspace_id().is_ok() {
            matches.extend(of_kind(ConnectionKind::Producer)?);
            matches.extend(of_kind(ConnectionKind::Consumer)?);
        }
        if matches.len() > 1 {
            return Err(ambiguous(
                "client",
                text,
                matches.iter().map(Client::label).collect(),
            ));
        }
        matches.pop().ok_or_else(|| {
            let name = plain(text);
            let why = match sees_operators {
                true => format!(
                    "there is no producer, consumer or operator {name:?}; storybus producers list, consumers list, operators list"
                ),
                false => format!(
                    "there is no producer or consumer {name:?}; storybus producers list, consumers list. Only an admin of all workspaces can name an operator"
                ),
            };
            refused(rule::CONSUMER_NOT_FOUND, why)
        })
    }

    /// The operators with this id or name. `None` unless the caller is an admin of all workspaces.
    fn visible_operators(&self, text: &str) -> Result<Option<Vec<Client>>, Failure> {
        let found = self.optional(
            Operator::pager(self)?.find(text),
            &[rule::OPERATOR_NOT_REGISTERED],
        )?;
        let clients = |found: Lookup<Operator>| {
            let operators = found.matches.into_iter().map(Document::into_inner);
            operators.map(Client::Operator).collect()
        };
        Ok(found.map(clients))
    }

    fn matching<T: Resource>(&self, text: &str, client: fn(T) -> Client) -> Result<Vec<Client>, Failure> {
        let matches = self.call(T::pager(self)?.find(text))?.matches;
        Ok(matches
            .into_iter()
            .map(Document::into_inner)
            .map(client)
            .collect())
    }
}

fn ambiguous(noun: &str, text: &str, labels: Vec<String>) -> Failure {
    Failure::unusable(format!(
        "{} {noun}s have the name {:?}; give an id: {}",
        labels.len(),
        plain(text),
        labels.join(", ")
    ))
}

/// Lists what a user can choose from.
fn choices<T: Resource>(all: &[Document<T>]) -> String {
    const SHOWN: usize = 20;
    if all.is_empty() {
        return format!("there are none: storybus {}s create --help", T::NOUN);
    }
    let mut labels: Vec<String> = all
        .iter()
        .take(SHOWN)
        .map(|one| format!("{} ({})", one.id(), plain(one.name())))
        .collect();
    if all.len() > SHOWN {
        labels.push(format!("and {} more", all.len() - SHOWN));
    }
    format!(
        "there {}: {}",
        if all.len() == 1 { "is" } else { "are" },
        labels.join(", ")
    )
}
