//! Spans of time as people write them.

use std::str::FromStr;
use std::time::Duration;

use jiff::SpanRelativeTo;
use serde::Deserialize;
use serde::de::{Deserializer, Error, Unexpected};

/// A span such as `"500ms"`, `"90min"`, `"1.5h"`, `"2 days"` or `"PT90M"`. A day has 24 hours.
/// Months and years are refused, because their length varies.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Span(pub Duration);

impl FromStr for Span {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = text.trim();
        let span = match text.starts_with(['P', 'p']) {
            true => fixed(text),
            false => sum(text),
        };
        span.map(Self).ok_or(
            "give a number and s, m, h or d, such as 90m, 1.5h or \"2 weeks\"; months and years vary in length, so use days",
        )
    }
}

/// What jiff reads, if it has one length and is not negative.
fn fixed(text: &str) -> Option<Duration> {
    let span: jiff::Span = text.parse().ok()?;
    let duration = span.to_duration(SpanRelativeTo::days_are_24_hours()).ok()?;
    duration.try_into().ok()
}

/// Adds up numbers with units. jiff reads each unit: given the whole text, it would refuse `1.5d`
/// and `30m1h`, and take `1,000s` for one second.
fn sum(mut text: &str) -> Option<Duration> {
    let mut total = Duration::ZERO;
    loop {
        let (number, rest) = text.split_at(text.find(|c: char| !c.is_ascii_digit() && c != '.')?);
        let rest = rest.trim_start();
        let (unit, rest) = rest.split_at(rest.find(|c: char| !c.is_alphabetic()).unwrap_or(rest.len()));
        // Some programs read `M` as months, others as minutes.
        let unit = fixed(&format!("1{}", unit.to_lowercase())).filter(|_| unit != "M")?;
        total = total.checked_add(times(number, unit)?)?;
        if rest.is_empty() {
            return Some(total);
        }
        let rest = rest.strip_prefix(", ").unwrap_or(rest).trim_start();
        text = rest.strip_prefix("and ").unwrap_or(rest);
    }
}

/// A decimal number of units, without rounding errors.
fn times(number: &str, unit: Duration) -> Option<Duration> {
    const NANOS: u128 = 1_000_000_000;
    let (whole, fraction) = number.split_once('.').unwrap_or((number, ""));
    let digits: u128 = format!("{whole}{fraction}").parse().ok()?;
    let scale = 10_u128.checked_pow(fraction.len().try_into().ok()?)?;
    let nanos = digits.checked_mul(unit.as_nanos())? / scale;
    Some(Duration::new(
        (nanos / NANOS).try_into().ok()?,
        (nanos % NANOS).try_into().ok()?,
    ))
}

impl<'de> Deserialize<'de> for Span {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let text = String::deserialize(deserializer)?;
        text.parse().map_err(|_| {
            D::Error::invalid_value(
                Unexpected::Str(&text),
                &"a number and one of ms, s, m, h, d, w, such as \"24h\"",
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn spans_as_people_write_them() {
        for (millis, texts) in [
            (0, &["0s"][..]),
            (500, &["500ms", "0.5s", ".5 sec"]),
            (
                5_400_000,
                &[
                    "90m",
                    "90min",
                    "1.5h",
                    "1h30m",
                    "30m 1h",
                    "1 Hour and 30 Minutes",
                    "1 hr, 30 mins",
                    "PT90M",
                ],
            ),
            (129_600_000, &["1.5d", "36H", "P1DT12H"]),
            (604_800_000, &["7d", "7 days", "1w", "1 week", "P1W"]),
            (u64::MAX, &["18446744073709551615ms"]),
        ] {
            for text in texts {
                assert_eq!(text.parse(), Ok(Span(Duration::from_millis(millis))), "{text}");
            }
        }
    }

    #[test]
    fn what_has_no_single_length_is_refused() {
        for bad in [
            "",
            "5",
            "s",
            "-1s",
            "1h ago",
            "1h30",
            "1:30",
            "1,000s",
            "1.2.3h",
            "1M",
            "1mo",
            "1 month",
            "1y",
            "P1M",
            "99999999999999999999s",
            "18446744073709551615d",
        ] {
            assert!(bad.parse::<Span>().is_err(), "{bad}");
        }
    }
}
