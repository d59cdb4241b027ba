//! Times in the time zone that a person has chosen.

use askama::filters::Safe;
use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::TimeZone;
use storybus_core::domain::time::Millis;

const REGIONS: [&str; 10] = [
    "Africa",
    "America",
    "Antarctica",
    "Arctic",
    "Asia",
    "Atlantic",
    "Australia",
    "Europe",
    "Indian",
    "Pacific",
];

/// An end of a time range. A local time that exists twice is read so that the range is longer.
#[derive(Clone, Copy)]
pub(crate) enum End {
    From,
    To,
}

#[derive(Clone)]
pub(crate) struct Zone(TimeZone);

impl Zone {
    pub(crate) const UTC: Self = Self(TimeZone::UTC);

    pub(crate) fn named(name: &str) -> Option<Self> {
        TimeZone::get(name).ok().map(Self)
    }

    pub(crate) fn name(&self) -> &str {
        self.0.iana_name().unwrap_or("UTC")
    }

    /// The zones to choose from.
    pub(crate) fn choices(&self) -> Vec<String> {
        let mut names: Vec<_> = jiff::tz::db().available().map(|name| name.to_string()).collect();
        names.retain(|name| {
            name == "UTC"
                || name == self.name()
                || name
                    .split_once('/')
                    .is_some_and(|(region, _)| REGIONS.contains(&region))
        });
        names.sort_unstable();
        names
    }

    fn format(&self, at: Millis, format: &str) -> String {
        let at = Timestamp::from_millisecond(at.0).unwrap_or_default();
        at.to_zoned_datetime(self.0.clone()).strftime(format).to_string()
    }

    /// `3 Dec 2026, 02:14:07 CET`.
    pub(crate) fn full(&self, at: &Millis) -> String {
        self.format(*at, "%-d %b %Y, %H:%M:%S %Z")
    }

    /// The same as a `<time>` element.
    pub(crate) fn time(&self, at: &Millis) -> Safe<String> {
        let (utc, local) = (at.to_rfc3339(), self.full(at));
        Safe(format!("<time datetime=\"{utc}\" title=\"{utc}\">{local}</time>"))
    }

    /// A `<time>` element with `02:14:07 CET`, and with the date unless it is today.
    pub(crate) fn brief(&self, at: &Millis, now: &Millis) -> Safe<String> {
        let is_today = self.format(*at, "%F") == self.format(*now, "%F");
        let local = self.format(
            *at,
            if is_today {
                "%H:%M:%S %Z"
            } else {
                "%-d %b %Y, %H:%M %Z"
            },
        );
        let utc = at.to_rfc3339();
        Safe(format!("<time datetime=\"{utc}\" title=\"{utc}\">{local}</time>"))
    }

    /// `02:14 CET`, with the date unless it is today.
    pub(crate) fn short(&self, at: Millis, now: Millis) -> String {
        let is_today = self.format(at, "%F") == self.format(now, "%F");
        self.format(at, if is_today { "%H:%M %Z" } else { "%-d %b, %H:%M %Z" })
    }

    /// The value of an `<input type="datetime-local">`.
    pub(crate) fn input(&self, at: Millis) -> String {
        self.format(at, "%Y-%m-%dT%H:%M:%S")
    }

    /// Reads such a value, or a time with an offset.
    pub(crate) fn parse(&self, text: &str, end: End) -> Option<Millis> {
        let at = text.parse::<Timestamp>().or_else(|_| {
            let local = self.0.to_ambiguous_timestamp(text.parse::<DateTime>()?);
            match end {
                End::From => local.earlier(),
                End::To => local.later(),
            }
        });
        at.ok().map(|at| Millis(at.as_millisecond()))
    }
}
