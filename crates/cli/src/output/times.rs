//! Points in time and durations as people type them.

use std::str::FromStr;
use std::time::Duration;

use jiff::fmt::temporal::Pieces;
use storybus_core::domain::time::Millis;
use storybus_core::ports::Clock;
use storybus_sender::transport::rest;

use crate::ports::SystemClock;

/// A point in time. Without an offset it is UTC, like every time that the bus prints.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Time {
    /// RFC 3339, with the offset that was given.
    Offset(String),
    /// RFC 3339 in UTC, which nothing but this program's convention says.
    Utc(String),
    /// This long after midnight (UTC), today.
    Today(Duration),
    /// This long after midnight (UTC), yesterday.
    Yesterday(Duration),
    /// This long ago.
    Ago(Span),
}

impl FromStr for Time {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        const WRONG: &str = "give a time such as 2026-09-11T10:30:00Z, \"2026-09-11 10:30\", 10:30 (today, UTC), \"yesterday 10:30\", now or \"90m ago\"";
        let text = text.trim();
        let words = text.to_ascii_lowercase();
        if words == "now" {
            return Ok(Self::Ago(Span(0)));
        }
        if let Some(span) = words.strip_suffix("ago") {
            return text[..span.len()].parse().map(Self::Ago);
        }
        let text = normalised(text);
        if let Some(time) = dated(&text) {
            return Ok(time);
        }
        let words = text.strip_suffix('Z').unwrap_or(&text).to_ascii_lowercase();
        let time = match words.split_whitespace().collect::<Vec<_>>()[..] {
            ["today"] => Some(Self::Today(Duration::ZERO)),
            ["yesterday"] => Some(Self::Yesterday(Duration::ZERO)),
            [time] | ["today", time] | ["today", "at", time] => time_of_day(time).map(Self::Today),
            ["yesterday", time] | ["yesterday", "at", time] => time_of_day(time).map(Self::Yesterday),
            _ => None,
        };
        time.ok_or(WRONG)
    }
}

/// With single spaces, two digits for the hour, and `Z` for the word `UTC`.
fn normalised(text: &str) -> String {
    let word = |word: &str| match word.as_bytes() {
        [b'0'..=b'9', b':', ..] => format!("0{word}"),
        _ if word.eq_ignore_ascii_case("UTC") => "Z".to_owned(),
        _ => word.to_owned(),
    };
    Vec::from_iter(text.split_whitespace().map(word)).join(" ")
}

/// `HH:MM` or `HH:MM:SS`.
fn time_of_day(text: &str) -> Option<Duration> {
    let time: jiff::civil::Time = text
        .parse()
        .ok()
        .filter(|_| text.find(':') == Some(2) && text.len() <= 8)?;
    time.duration_since(jiff::civil::Time::midnight()).try_into().ok()
}

/// A date with or without a time, of which seconds and offset may be missing.
fn dated(text: &str) -> Option<Time> {
    // `date` and Git print a space before the offset.
    let text = text.replace(" +", "+").replace(" -", "-").replace(" Z", "Z");
    // A zone's name would be ignored.
    let pieces = Pieces::parse(&text)
        .ok()
        .filter(|it| it.time_zone_annotation().is_none())?;
    let (time, has_offset) = (pieces.time().unwrap_or_default(), pieces.offset().is_some());
    let pieces = pieces.with_time(time);
    Some(match has_offset {
        true => Time::Offset(pieces.to_string()),
        false => Time::Utc(format!("{pieces}Z")),
    })
}

impl Time {
    /// As the bus reads it.
    pub(crate) fn rfc3339(&self, now: Millis) -> String {
        match self {
            Self::Offset(text) | Self::Utc(text) => text.clone(),
            Self::Today(since) => Millis(now.0 - now.0.rem_euclid(86_400_000))
                .plus(*since)
                .to_rfc3339(),
            Self::Yesterday(since) => Self::Today(*since).rfc3339(Millis(now.0 - 86_400_000)),
            Self::Ago(span) => span.before(now),
        }
    }

    /// Why this cannot be when something began: it is still to come. Said only of a time without an offset, which may be meant as
    /// local time; the bus judges the others by its own clock.
    pub(crate) fn not_begun(&self, now: Millis) -> Option<String> {
        if matches!(self, Self::Offset(_)) || !self.is_after(now) {
            return None;
        }
        let meant = self.rfc3339(now);
        let yesterday = match self {
            Self::Today(_) => format!(", or {} for yesterday", self.rfc3339(Millis(now.0 - 86_400_000))),
            _ => String::new(),
        };
        Some(format!(
            "{meant} is in the future: times are UTC, and it is now {} UTC. For local time add its offset, such as {}+02:00{yesterday}",
            clock(now),
            meant.get(..19).unwrap_or_default()
        ))
    }

    /// Whether it is later than now, to the second. For another offset than UTC the answer is no.
    pub(crate) fn is_after(&self, now: Millis) -> bool {
        let (time, now) = (self.rfc3339(now), now.to_rfc3339());
        time.ends_with(['Z', 'z']) && time.get(..19) > now.get(..19)
    }
}

/// The time of day in UTC, such as 16:41.
pub(crate) fn clock(now: Millis) -> String {
    now.to_rfc3339().get(11..16).unwrap_or_default().to_owned()
}

/// A century: far more than any archive, and far from where arithmetic ends.
const LONGEST: u64 = 36_525 * 86_400;

/// A length of time: whole seconds, written as a [`rest::Span`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Span(u64);

impl FromStr for Span {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let rest::Span(span) = text.parse()?;
        match span.as_secs() {
            seconds @ 1..=LONGEST if span.subsec_nanos() == 0 => Ok(Self(seconds)),
            _ => Err("give whole seconds, from one second to a hundred years, such as 90m"),
        }
    }
}

impl Span {
    /// As a duration.
    pub(crate) fn duration(self) -> Duration {
        Duration::from_secs(self.0)
    }

    /// That long before.
    pub(crate) fn before(self, now: Millis) -> String {
        let ms = i64::try_from(self.0.saturating_mul(1000)).unwrap_or(i64::MAX);
        Millis(now.0.saturating_sub(ms)).to_rfc3339()
    }
}

/// Reads the value of `--patience`: a number of seconds, or a [`Span`].
pub(crate) fn patience(text: &str) -> Result<Duration, &'static str> {
    let text = text.trim();
    match text.strip_suffix('s').unwrap_or(text).parse() {
        Ok(seconds) => Ok(Duration::from_secs(seconds)),
        Err(_) => text
            .parse()
            .map(Span::duration)
            .map_err(|_| "give seconds, or a number with s, m, h or d, such as 90, 10m or 1h30m"),
    }
}

/// Reads `--patience` of the sender, which adds it to points in time: at most a century.
pub(crate) fn patience_span(text: &str) -> Result<Span, &'static str> {
    match patience(text)?.as_secs() {
        0 => Err("give at least one second"),
        seconds => Ok(Span(seconds.min(LONGEST))),
    }
}

/// Reads seconds or a [`Span`] as a number of seconds.
pub(crate) fn seconds(text: &str) -> Result<u32, &'static str> {
    patience(text).map(|span| u32::try_from(span.as_secs()).unwrap_or(u32::MAX))
}

/// Now, by this machine's clock.
pub(crate) fn now() -> Millis {
    SystemClock::new().now()
}

#[cfg(test)]
mod tests {
    use super::*;

    // 2026-09-11T16:41:00Z
    const NOW: Millis = Millis(1_789_144_860_000);

    #[test]
    fn times_as_people_type_them() {
        for (text, expected) in [
            ("2026-09-11T10:30:00Z", "2026-09-11T10:30:00Z"),
            ("2026-09-11 10:30:00+02:00", "2026-09-11T10:30:00+02:00"),
            ("2026-09-11T10:30:00", "2026-09-11T10:30:00Z"),
            ("2026-09-11 10:30:00.5-02:00", "2026-09-11T10:30:00.5-02:00"),
            ("10:30", "2026-09-11T10:30:00.000Z"),
            ("9:30", "2026-09-11T09:30:00.000Z"),
            ("10:30Z", "2026-09-11T10:30:00.000Z"),
            ("yesterday 9:30 utc", "2026-09-10T09:30:00.000Z"),
            ("2026-09-11 10:30 UTC", "2026-09-11T10:30:00Z"),
            ("2026-09-11 9:30", "2026-09-11T09:30:00Z"),
            ("23:59:59", "2026-09-11T23:59:59.000Z"),
            ("1h ago", "2026-09-11T15:41:00.000Z"),
            ("2 d ago", "2026-09-09T16:41:00.000Z"),
            ("1h30m ago", "2026-09-11T15:11:00.000Z"),
            ("2026-09-11 10:30", "2026-09-11T10:30:00Z"),
            ("2026-09-11T10:30Z", "2026-09-11T10:30:00Z"),
            ("2026-09-11 10:30 +0200", "2026-09-11T10:30:00+02:00"),
            ("2026-09-11  10:30 Z", "2026-09-11T10:30:00Z"),
            ("2 hours ago", "2026-09-11T14:41:00.000Z"),
            ("1.5 Days Ago", "2026-09-10T04:41:00.000Z"),
            ("now", "2026-09-11T16:41:00.000Z"),
            ("Today", "2026-09-11T00:00:00.000Z"),
            ("today 10:30", "2026-09-11T10:30:00.000Z"),
            ("yesterday", "2026-09-10T00:00:00.000Z"),
            ("yesterday at 23:30", "2026-09-10T23:30:00.000Z"),
            ("2026-09-11", "2026-09-11T00:00:00Z"),
        ] {
            assert_eq!(text.parse::<Time>().unwrap().rfc3339(NOW), expected, "{text}");
        }
        for bad in [
            "",
            "1 month ago",
            "1M ago",
            "10",
            "24:00",
            "10:60",
            "1:30 pm",
            "10:30 CET",
            "10:30:",
            "10:30:1",
            "10:30:00:00",
            "h ago",
            "yesterday 10",
            "+1:30",
            "é0:30",
            "2026-09-11 10:30+€1",
            "2026-09-11 1é:30",
        ] {
            assert!(bad.parse::<Time>().is_err(), "{bad}");
        }
    }

    #[test]
    fn a_time_that_may_be_local_is_not_taken_for_one_to_come() {
        let told = |text: &str| text.parse::<Time>().unwrap().not_begun(NOW);
        let today = told("16:42").unwrap();
        for part in [
            "now 16:41 UTC",
            "2026-09-11T16:42:00+02:00",
            "2026-09-10T16:42:00.000Z for yesterday",
        ] {
            assert!(today.contains(part), "{today}");
        }
        assert!(told("2026-09-11 18:41").unwrap().contains("times are UTC"));
        for begun in [
            "16:40",
            "2026-09-11 16:41",
            "2026-09-12T10:30:00Z",
            "2026-09-11 18:41+02:00",
        ] {
            assert_eq!(told(begun), None, "{begun}");
        }
        let after = |text: &str| text.parse::<Time>().unwrap().is_after(NOW);
        assert!(after("2026-09-11T16:41:01Z") && !after("2026-09-11 16:41:00") && !after("1s ago"));
        assert!(!after("2026-09-11T19:00:00+02:00"));
    }

    #[test]
    fn spans() {
        assert_eq!(
            "90m".parse::<Span>().unwrap().before(NOW),
            "2026-09-11T15:11:00.000Z"
        );
        for (text, seconds) in [
            ("1h30m", 5400),
            ("1h 30m", 5400),
            ("90min", 5400),
            ("30m1h", 5400),
            ("PT90M", 5400),
            ("2 d", 172_800),
            ("1d1h1m1s", 90_061),
        ] {
            assert_eq!(
                text.parse::<Span>().unwrap().duration().as_secs(),
                seconds,
                "{text}"
            );
        }
        for bad in [
            "",
            "h",
            "1",
            "-1h",
            "+1h",
            "1mo",
            "0s",
            "99999999999999999999d",
            "1é",
            "1h30",
            "h1",
            "1.5s",
        ] {
            assert!(bad.parse::<Span>().is_err(), "{bad}");
        }
    }

    #[test]
    fn patience_is_in_seconds_or_a_span() {
        assert_eq!(patience("10"), patience("10s"));
        assert_eq!(patience("0"), Ok(Duration::ZERO));
        assert_eq!(patience("1h30m"), Ok(Duration::from_secs(5400)));
        assert!(patience("ten").unwrap_err().contains("such as"));
    }
}
