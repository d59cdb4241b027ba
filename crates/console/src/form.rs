//! Forms and confirmations. A refused form comes back as it was sent, with each error at its field.
//!
//! A form that changes settings writes only the fields that were edited. Next to each field it has
//! a hidden fingerprint of the value that it showed. After Back, a browser may show such a form from
//! its cache, so a field that looks unedited may differ from the stored value.

use std::fmt::Display;
use storybus_core::ops::admin::changed_meanwhile;

use askama::Template;
use storybus_core::domain::refusal::{Refusal, RefusalKind};
use storybus_protocol::{Source, Violation, rule};

use crate::digest::{digest, token};
use crate::link::{Link, Params};
use crate::reply::{Answer, Content, Page, Reply, page};
use crate::request::Request;
use crate::text;

/// A longer list scrolls.
const MAX_ROWS: usize = 12;

/// Values with their labels.
pub(crate) type Choices = Vec<(String, String)>;

pub(crate) enum Input {
    /// An `<input>` of this type.
    Line(&'static str),
    /// One value on each line.
    Lines,
    Select(Choices),
    Checkboxes(Choices),
}

pub(crate) struct Field {
    /// As in the operator API, so that the path of a violation finds it.
    pub(crate) name: &'static str,
    label: String,
    help: &'static str,
    input: Input,
    values: Vec<String>,
    /// The fingerprint of the stored value. After a dot follows that of its unseen part, if it has one.
    stored: String,
    error: Option<String>,
}

impl Field {
    pub(crate) fn new(
        name: &'static str,
        label: &str,
        input: Input,
        values: impl IntoIterator<Item: Display>,
    ) -> Self {
        let mut field = Self {
            name,
            label: label.to_owned(),
            help: "",
            input,
            values: values.into_iter().map(|value| value.to_string()).collect(),
            stored: String::new(),
            error: None,
        };
        field.stored = field.fingerprint(&field.values);
        field
    }

    /// Values without what a browser or a stray key adds: blank lines, spaces at the ends.
    fn normalised(&self, values: &[String]) -> Vec<String> {
        if let Input::Checkboxes(choices) = &self.input {
            let ticked = choices.iter().filter(|(value, _)| values.contains(value));
            let mut ticked: Vec<_> = ticked.map(|(value, _)| value.clone()).collect();
            ticked.sort();
            return ticked;
        }
        let lines = values.iter().flat_map(|value| value.lines()).map(str::trim);
        lines.filter(|line| !line.is_empty()).map(str::to_owned).collect()
    }

    fn fingerprint(&self, values: &[String]) -> String {
        digest(&self.normalised(values))
    }

    /// The fingerprint of the value that the form showed when it was opened.
    fn shown<'a>(&self, form: &'a Params) -> Option<&'a str> {
        form.get(&format!("was-{}", self.name))
    }

    fn is_edited(&self, form: &Params) -> bool {
        let sent = form.all(self.name);
        // A browser leaves out only checkboxes that are not ticked.
        let is_sent = !sent.is_empty() || matches!(self.input, Input::Checkboxes(_));
        let seen = self.shown(form).and_then(|shown| shown.split('.').next());
        is_sent && seen != Some(&self.fingerprint(&sent))
    }

    /// Whether it was sent as it was shown, and the stored value has changed since.
    fn is_stale(&self, form: &Params) -> bool {
        let seen = self.shown(form).and_then(|shown| shown.split('.').next());
        !self.is_edited(form) && seen.is_some() && seen != self.stored.split('.').next()
    }

    /// Whether two people changed it in different ways.
    fn is_in_conflict(&self, form: &Params) -> bool {
        self.is_edited(form)
            && self.shown(form).is_some_and(|shown| shown != self.stored)
            && self.fingerprint(&form.all(self.name)) != self.stored
    }

    /// Whether its stored value has secrets that the form does not show.
    fn has_unseen_part(&self) -> bool {
        self.stored.contains('.')
    }

    /// Asks whether the sent value shall replace the stored one.
    fn question(&self, form: &Params) -> Violation {
        let (stored, sent) = (
            self.normalised(&self.values),
            self.normalised(&form.all(self.name)),
        );
        let quoted = |values: &[String]| format!("“{}”", text::cut(&values.join(", "), 200));
        let only_in = |own: &[String], other: &[String]| {
            let entries = Vec::from_iter(own.iter().filter(|it| !other.contains(it)).cloned());
            (!entries.is_empty()).then(|| quoted(&entries))
        };
        let change = match self.has_unseen_part() || stored.len() > 1 {
            true => "it".to_owned(),
            false => format!("it to {}", quoted(&stored)),
        };
        let mut why = format!("someone changed {change} while this form was open.");
        if !self.has_unseen_part() && stored.len() > 1 {
            why.extend(
                only_in(&stored, &sent).map(|it| format!(" It now has {it}, which you would remove.")),
            );
            why.extend(only_in(&sent, &stored).map(|it| format!(" It lacks {it}, which you would add.")));
        }
        why += " Save again to replace that";
        Violation::new(Source::Policy, rule::REQUEST_INVALID, why).at(format!("/{}", self.name))
    }

    /// The height of its text area.
    fn rows(&self) -> usize {
        self.normalised(&self.values).len().clamp(2, MAX_ROWS)
    }

    pub(crate) fn text(name: &'static str, label: &str, value: Option<&str>) -> Self {
        Self::new(name, label, Input::Line("text"), value)
    }

    pub(crate) fn number(name: &'static str, label: &str, value: Option<u32>) -> Self {
        Self::new(name, label, Input::Line("number"), value)
    }

    pub(crate) fn lines(name: &'static str, label: &str, values: &[impl Display]) -> Self {
        Self::new(name, label, Input::Lines, values)
    }

    pub(crate) fn checkbox(name: &'static str, label: &str, meaning: &str, checked: bool) -> Self {
        Self::new(
            name,
            label,
            Input::Checkboxes(vec![("on".to_owned(), meaning.to_owned())]),
            checked.then_some("on"),
        )
    }

    /// For a stored value with secrets that the form does not show. A change of those is a conflict too.
    /// A digest of them would let the page's reader test guesses.
    pub(crate) fn with_revision(mut self, revision: u64) -> Self {
        self.stored = format!("{}.{revision}", self.stored);
        self
    }

    pub(crate) fn help(self, help: &'static str) -> Self {
        Self { help, ..self }
    }
}

/// What a person has sent in a form. A field that was not edited gives `None`.
pub(crate) struct Edits(Vec<Sent>);

struct Sent {
    name: &'static str,
    is_edited: bool,
    /// Those that were sent, or else the stored ones.
    values: Vec<String>,
}

impl Edits {
    fn edited(&self, name: &str) -> Option<&[String]> {
        let sent = self.0.iter().find(|sent| sent.name == name && sent.is_edited)?;
        Some(&sent.values)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.edited(name).is_some()
    }

    pub(crate) fn list(&self, name: &str) -> Option<Vec<String>> {
        self.edited(name).map(<[String]>::to_vec)
    }

    pub(crate) fn text(&self, name: &str) -> Option<String> {
        self.edited(name).map(<[String]>::concat)
    }

    /// `Some(None)` for a field that was emptied.
    pub(crate) fn optional(&self, name: &str) -> Option<Option<String>> {
        self.edited(name).map(|values| values.last().cloned())
    }

    pub(crate) fn ticked(&self, name: &str) -> Option<bool> {
        self.edited(name).map(|values| !values.is_empty())
    }

    pub(crate) fn number(&self, name: &str) -> Result<Option<Option<i64>>, Refusal> {
        self.has(name).then(|| self.present_number(name)).transpose()
    }

    /// The values that were sent, or else the stored ones.
    pub(crate) fn present(&self, name: &str) -> &[String] {
        let sent = self.0.iter().find(|sent| sent.name == name);
        sent.map_or(&[], |sent| &sent.values)
    }

    /// The number that was sent, or else the stored one.
    pub(crate) fn present_number(&self, name: &str) -> Result<Option<i64>, Refusal> {
        let number = self.present(name).last().map(|text| text.parse()).transpose();
        number.map_err(|_| Refusal::request_invalid(format!("/{name}"), "must be a whole number"))
    }
}

#[derive(Template)]
#[template(path = "form.html")]
pub(crate) struct Form {
    title: String,
    paragraphs: Vec<String>,
    pub(crate) action: Link,
    pub(crate) method: &'static str,
    pub(crate) hidden: Params,
    pub(crate) fields: Vec<Field>,
    /// Whether the fields show stored values, of which only the edited ones are written.
    pub(crate) is_change: bool,
    /// Whether it only sets a state, so that a repetition may act again.
    is_repeatable: bool,
    /// Tells a repetition of this form from another one.
    once: String,
    /// Empty if the form has only its alternative.
    pub(crate) button: String,
    /// A second button: the name that it sends, and its words.
    pub(crate) alternative: Option<(&'static str, String)>,
    is_dangerous: bool,
    back: Link,
    errors: Vec<String>,
}

impl Form {
    /// A form that is posted to the address of its page. The button names what it does.
    pub(crate) fn new(
        request: &Request,
        title: impl Into<String>,
        button: impl Into<String>,
        back: Link,
    ) -> Self {
        Self {
            title: title.into(),
            paragraphs: Vec::new(),
            action: request.here(),
            method: "post",
            hidden: Params::default(),
            fields: Vec::new(),
            is_change: false,
            is_repeatable: false,
            once: token(&request.bus),
            button: button.into(),
            alternative: None,
            is_dangerous: false,
            back,
            errors: Vec::new(),
        }
    }

    pub(crate) fn says(mut self, paragraph: impl Into<String>) -> Self {
        self.paragraphs.push(paragraph.into());
        self
    }

    pub(crate) fn says_if_any(mut self, paragraph: Option<impl Into<String>>) -> Self {
        self.paragraphs.extend(paragraph.map(Into::into));
        self
    }

    pub(crate) fn dangerous(self) -> Self {
        Self {
            is_dangerous: true,
            ..self
        }
    }

    /// For a form that only sets a state. A form that changes settings is repeatable anyway.
    pub(crate) fn repeatable(self) -> Self {
        Self {
            is_repeatable: true,
            ..self
        }
    }

    pub(crate) fn edits(&self, request: &Request) -> Edits {
        let sent = |field: &Field| {
            let (is_edited, sent) = (field.is_edited(&request.form), request.form.all(field.name));
            Sent {
                name: field.name,
                is_edited,
                values: field.normalised(if is_edited { &sent } else { &field.values }),
            }
        };
        Edits(self.fields.iter().map(sent).collect())
    }

    /// Shows the form for a `GET`, and does the write for a `POST`.
    pub(crate) async fn handle(mut self, request: &Request, write: impl Future<Output = Answer>) -> Answer {
        if !request.is_post {
            return self.show();
        }
        let form = &request.form;
        // Without an edit, the person can only have meant the values that the form showed.
        let has_edit = self.fields.iter().any(|field| field.is_edited(form));
        let is_meant = |field: &Field| field.is_edited(form) || (!has_edit && field.is_stale(form));
        let asked =
            (self.fields.iter()).filter(|it| it.is_in_conflict(form) || (!has_edit && it.is_stale(form)));
        let questions = Vec::from_iter(asked.map(|field| field.question(form)));
        let written = match questions.is_empty() {
            true => write.await,
            false => Err(Refusal::of(RefusalKind::Conflict, questions)),
        };
        match written {
            Ok(content) => Ok(self.after_write(form, content)),
            Err(refusal) if refusal == changed_meanwhile() => Err(refusal),
            Err(refusal) => {
                for field in self.fields.iter_mut().filter(|field| is_meant(field)) {
                    field.values = form.all(field.name);
                }
                self.refused(&refusal)
            }
        }
    }

    /// Adds to the answer of a write which fields have kept another value, and whether it may be repeated.
    fn after_write(&self, form: &Params, content: Content) -> Content {
        let stale = self.fields.iter().filter(|field| field.is_stale(form));
        let kept = Vec::from_iter(stale.map(|field| field.name)).join(",");
        let mut reply = match content {
            Content::Reply(reply) => reply,
            Content::Page(page) => return Content::Page(Page { kept, ..page }),
        };
        if let Some(next) = reply.location().map(Link::parse).filter(|_| !kept.is_empty()) {
            reply = Reply::redirect(next.with("kept", kept));
        }
        // A second write of a secret could not be told from another person's change.
        let writes_secret =
            (self.fields.iter()).any(|field| field.has_unseen_part() && field.is_edited(form));
        Content::Reply(match (self.is_repeatable || self.is_change) && !writes_secret {
            true => reply.repeatable(),
            false => reply,
        })
    }

    pub(crate) fn show(&self) -> Answer {
        page(&self.title, self)
    }

    pub(crate) fn refused(mut self, refusal: &Refusal) -> Answer {
        for violation in &refusal.violations {
            let names: Vec<_> = violation.path.as_deref().unwrap_or_default().split('/').collect();
            let Some(field) = self.fields.iter_mut().find(|field| names.contains(&field.name)) else {
                self.errors.push(text::sentence(&violation.message));
                continue;
            };
            let error = match names.last().and_then(|last| last.parse::<usize>().ok()) {
                Some(entry) => format!("{}, entry {}: {}.", field.label, entry + 1, violation.message),
                None => format!("{}: {}.", field.label, violation.message),
            };
            field.error.get_or_insert(error.clone());
            self.errors.push(error);
        }
        Ok(Content::Page(
            Page::new(&self.title, &self).status(storybus_api::status(refusal.kind)),
        ))
    }
}
