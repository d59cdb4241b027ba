//! Times: [`Millis`], which the bus stores and compares, and the RFC 3339 texts of messages and requests.
//!
//! SOM asks more of a `date-time` than its shape: the date must be in the calendar, and `:60` is allowed only where a leap
//! second can be, at 23:59:60 UTC. Story order compares times as instants. A [`Timestamp`] therefore keeps every digit; the
//! usual clock types end at nanoseconds and have no leap second.

use std::cmp::Ordering;
use std::fmt::Write as _;
use std::time::Duration;

use serde::{Deserialize, Serialize};

/// Milliseconds since 1970-01-01T00:00:00Z, by the bus's own clock. Producers' timestamps play no part in any decision.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Millis(pub i64);

impl Millis {
    /// This long after; saturates.
    #[must_use]
    pub fn plus(self, span: Duration) -> Self {
        Self(
            self.0
                .saturating_add(i64::try_from(span.as_millis()).unwrap_or(i64::MAX)),
        )
    }

    /// This long before; saturates.
    #[must_use]
    pub fn minus(self, span: Duration) -> Self {
        Self(
            self.0
                .saturating_sub(i64::try_from(span.as_millis()).unwrap_or(i64::MAX)),
        )
    }

    /// How long until `later`; zero when it has passed.
    #[must_use]
    pub fn until(self, later: Self) -> Duration {
        Duration::from_millis(u64::try_from(later.0.saturating_sub(self.0)).unwrap_or(0))
    }

    /// Whole seconds until `later`, rounded up, at least 1: the value of a `Retry-After`.
    #[must_use]
    pub fn retry_after(self, later: Self) -> u64 {
        let ms = u64::try_from(later.0.saturating_sub(self.0)).unwrap_or(0);
        ms.div_ceil(1000).max(1)
    }

    /// RFC 3339 in UTC with milliseconds, such as `2026-09-11T16:41:00.000Z`.
    #[must_use]
    pub fn to_rfc3339(self) -> String {
        let (days, ms) = (self.0.div_euclid(86_400_000), self.0.rem_euclid(86_400_000));
        let (year, month, day) = date(days);
        let (h, m, s) = (ms / 3_600_000, ms / 60_000 % 60, ms / 1000 % 60);
        // `format!` would grow the text twice.
        let mut text = String::with_capacity(24);
        write!(
            text,
            "{year:04}-{month:02}-{day:02}T{h:02}:{m:02}:{s:02}.{:03}Z",
            ms % 1000
        )
        .ok();
        text
    }
}

/// The Gregorian date of a day since 1970-01-01. Years begin in March here, so that a leap day ends one, in eras of 400 years,
/// which all have 146,097 days.
fn date(days: i64) -> (i64, i64, i64) {
    /// Days from 0000-03-01 to 1970-01-01.
    const TO_EPOCH: i64 = 719_468;
    let days = days + TO_EPOCH;
    let (era, of_era) = (days.div_euclid(146_097), days.rem_euclid(146_097));
    let year = (of_era - of_era / 1460 + of_era / 36_524 - of_era / 146_096) / 365;
    let of_year = of_era - (365 * year + year / 4 - year / 100);
    // five months from March on have 153 days, and so have the next five
    let month = (5 * of_year + 2) / 153;
    let day = of_year - (153 * month + 2) / 5 + 1;
    let month = if month < 10 { month + 3 } else { month - 9 };
    (era * 400 + year + i64::from(month <= 2), month, day)
}

/// [`Millis`] as an RFC 3339 text: for `#[serde(with = "rfc3339")]`.
pub mod rfc3339 {
    use serde::de::{Deserialize as _, Deserializer};
    use serde::ser::Serializer;

    use super::{Millis, ceil_millis};

    /// Writes it in UTC, with milliseconds.
    ///
    /// # Errors
    ///
    /// Those of the serializer.
    pub fn serialize<S: Serializer>(at: &Millis, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&at.to_rfc3339())
    }

    /// Reads it with any offset. Rounded up to a whole millisecond.
    ///
    /// # Errors
    ///
    /// The text is no RFC 3339 time.
    pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Millis, D::Error> {
        read(&String::deserialize(deserializer)?)
    }

    fn read<E: serde::de::Error>(text: &str) -> Result<Millis, E> {
        let at = ceil_millis(text).map(Millis);
        at.ok_or_else(|| E::custom("not a time in RFC 3339"))
    }

    /// The same for a time that may be absent.
    pub mod option {
        use super::{Deserializer, Millis, Serializer, read};
        use serde::de::Deserialize as _;

        /// Writes `null` for none.
        ///
        /// # Errors
        ///
        /// Those of the serializer.
        pub fn serialize<S: Serializer>(at: &Option<Millis>, serializer: S) -> Result<S::Ok, S::Error> {
            match at {
                Some(at) => super::serialize(at, serializer),
                None => serializer.serialize_none(),
            }
        }

        /// Reads `null` as none.
        ///
        /// # Errors
        ///
        /// The text is no RFC 3339 time.
        pub fn deserialize<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<Millis>, D::Error> {
            let text = Option::<String>::deserialize(deserializer)?;
            text.as_deref().map(read).transpose()
        }
    }
}

/// An instant as a text states it: exact, whatever its offset, its number of fraction digits, or a leap second.
#[derive(Debug, Clone, Copy)]
pub struct Timestamp<'a> {
    /// Seconds since 1970-01-01T00:00:00Z as POSIX counts them; of the second before, for a leap second.
    seconds: i64,
    /// Whether it is in the leap second that follows `seconds`.
    leap: bool,
    /// The fraction's digits without trailing zeros.
    fraction: &'a str,
}

impl<'a> Timestamp<'a> {
    /// Reads a `date-time` of RFC 3339 with `T` or `t`, `Z` or `z`; `None` when the text is not one.
    ///
    /// `-00:00` is an offset of zero; hour 24 is none; the fraction has one digit or more.
    pub fn parse(text: &'a str) -> Option<Self> {
        let parts = Parts::read(text)?;
        let minutes = days_since_1970(parts.year, parts.month, parts.day) * 1440 + parts.minute;
        Some(Self {
            seconds: minutes * 60 + parts.second.min(59),
            leap: parts.second == 60,
            fraction: parts.fraction.trim_end_matches('0'),
        })
    }
}

/// Whether a text is a `date-time` of RFC 3339, as [`Timestamp::parse`] reads it; which instant it is is not worked out.
pub fn is_date_time(text: &str) -> bool {
    Parts::read(text).is_some()
}

/// What a `date-time` consists of.
struct Parts<'a> {
    year: i64,
    month: i64,
    day: i64,
    /// Since the local day began, in UTC: below 0 or above 1439 where UTC is in another day.
    minute: i64,
    second: i64,
    fraction: &'a str,
}

impl<'a> Parts<'a> {
    #[inline]
    fn read(text: &'a str) -> Option<Self> {
        let bytes = text.as_bytes();
        let (head, rest) = bytes.split_first_chunk::<{ "0000-00-00T00:00:00".len() }>()?;
        let [
            y1,
            y2,
            y3,
            y4,
            b'-',
            m1,
            m2,
            b'-',
            d1,
            d2,
            b'T' | b't',
            h1,
            h2,
            b':',
            i1,
            i2,
            b':',
            s1,
            s2,
        ] = *head
        else {
            return None;
        };
        let year = pair(y1, y2)? * 100 + pair(y3, y4)?;
        let (month, day) = (pair(m1, m2)?, pair(d1, d2)?);
        let (hour, minute, second) = (pair(h1, h2)?, pair(i1, i2)?, pair(s1, s2)?);
        if !(1..=12).contains(&month) || day < 1 || day > days_in_month(year, month) {
            return None;
        }
        if hour > 23 || minute > 59 || second > 60 {
            return None;
        }
        let (fraction, zone) = split_fraction(text.get(text.len() - rest.len()..)?)?;
        let offset = offset_minutes(zone.as_bytes())?;

        let minute = hour * 60 + minute - offset;
        if second == 60 && minute.rem_euclid(1440) != 1439 {
            return None;
        }
        Some(Self {
            year,
            month,
            day,
            minute,
            second,
            fraction,
        })
    }
}

impl Timestamp<'_> {
    /// Milliseconds since 1970-01-01T00:00:00Z, rounded up; a leap second is the second before.
    fn ceil_millis(self) -> i64 {
        let digit = |n: usize| self.fraction.as_bytes().get(n).map_or(0, |b| i64::from(b - b'0'));
        let millis = digit(0) * 100 + digit(1) * 10 + digit(2);
        self.seconds * 1000 + millis + i64::from(self.fraction.len() > 3)
    }
}

/// Milliseconds since 1970-01-01T00:00:00Z of an RFC 3339 time, rounded up to the next whole one; `None` when the text is
/// not such a time.
///
/// Rounded up, a bound of a half-open range of times that are whole milliseconds takes in just what the text says.
#[must_use]
pub fn ceil_millis(text: &str) -> Option<i64> {
    Timestamp::parse(text).map(Timestamp::ceil_millis)
}

impl Ord for Timestamp<'_> {
    /// 23:59:59.9, then 23:59:60, then 00:00:00. Fractions compare as text: both start right after the point.
    fn cmp(&self, other: &Self) -> Ordering {
        (self.seconds, self.leap, self.fraction).cmp(&(other.seconds, other.leap, other.fraction))
    }
}

impl PartialOrd for Timestamp<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Timestamp<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Timestamp<'_> {}

/// Two decimal digits.
#[inline]
fn pair(tens: u8, ones: u8) -> Option<i64> {
    let (tens, ones) = (tens.wrapping_sub(b'0'), ones.wrapping_sub(b'0'));
    (tens < 10 && ones < 10).then(|| i64::from(tens) * 10 + i64::from(ones))
}

/// The digits after a point, if there is one, and what follows.
fn split_fraction(text: &str) -> Option<(&str, &str)> {
    let Some(fraction) = text.strip_prefix('.') else {
        return Some(("", text));
    };
    let end = fraction.bytes().take_while(u8::is_ascii_digit).count();
    if end == 0 {
        None
    } else {
        Some(fraction.split_at(end))
    }
}

/// How far local time is ahead of UTC.
fn offset_minutes(zone: &[u8]) -> Option<i64> {
    match zone {
        [b'Z' | b'z'] => Some(0),
        [sign @ (b'+' | b'-'), h1, h2, b':', m1, m2] => {
            let (hours, minutes) = (pair(*h1, *h2)?, pair(*m1, *m2)?);
            if hours > 23 || minutes > 59 {
                return None;
            }
            let offset = hours * 60 + minutes;
            Some(if *sign == b'-' { -offset } else { offset })
        }
        _ => None,
    }
}

const fn is_leap_year(year: i64) -> bool {
    year % 4 == 0 && (year % 100 != 0 || year % 400 == 0)
}

const fn days_in_month(year: i64, month: i64) -> i64 {
    match month {
        4 | 6 | 9 | 11 => 30,
        2 if is_leap_year(year) => 29,
        2 => 28,
        _ => 31,
    }
}

/// Days from 1970-01-01 in the Gregorian calendar, extended backwards to year 0.
const fn days_since_1970(year: i64, month: i64, day: i64) -> i64 {
    /// Days from 0000-01-01 to 1970-01-01.
    const EPOCH: i64 = 719_528;
    const BEFORE_MONTH: [i64; 12] = [0, 31, 59, 90, 120, 151, 181, 212, 243, 273, 304, 334];
    // Leap years before this one; year 0 is one of them.
    let leap_years = if year == 0 {
        0
    } else {
        (year - 1) / 4 - (year - 1) / 100 + (year - 1) / 400 + 1
    };
    let leap_day = if month > 2 && is_leap_year(year) { 1 } else { 0 };
    year * 365 + leap_years + BEFORE_MONTH[(month - 1) as usize] + leap_day + day - 1 - EPOCH
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(text: &str) -> Timestamp<'_> {
        Timestamp::parse(text).unwrap()
    }

    #[test]
    fn what_a_date_time_is() {
        for good in [
            "2026-09-11T16:41:00Z",
            "2026-09-11t16:41:00z",
            "2026-09-11T18:41:00.123456+02:00",
            "2026-09-11T18:41:00.1234567890123456789012345-00:00",
            "0000-01-01T00:00:00Z",
            "0000-02-29T00:00:00+23:59",
            "9999-12-31T23:59:59-23:59",
            "2024-02-29T00:00:00Z",
            "2000-02-29T00:00:00Z",
            "2016-12-31T23:59:60Z",
            "2016-12-31T15:59:60.5-08:00",
            "2017-01-01T00:59:60+01:00",
            "2026-03-03T23:59:60Z",
        ] {
            assert!(Timestamp::parse(good).is_some(), "{good}");
        }
        for bad in [
            "",
            "2026-09-11",
            "2026-09-11T16:41:00",
            "2026-09-11 16:41:00Z",
            "2026-09-11T16:41Z",
            "2026-09-11T16:41:00.Z",
            "2026-09-11T16:41:00,5Z",
            "2026-09-11T16:41:00ZZ",
            "2026-09-11T16:41:00Z\n",
            " 2026-09-11T16:41:00Z",
            "2026-9-11T16:41:00Z",
            "26-09-11T16:41:00Z",
            "+2026-09-11T16:41:00Z",
            "2026-13-11T16:41:00Z",
            "2026-00-11T16:41:00Z",
            "2026-09-00T16:41:00Z",
            "2026-09-31T16:41:00Z",
            "2026-02-29T16:41:00Z",
            "1900-02-29T16:41:00Z",
            "2026-09-11T24:00:00Z",
            "2026-09-11T16:60:00Z",
            "2026-09-11T16:41:61Z",
            "2026-09-11T16:41:60Z",
            "2016-12-31T22:59:60Z",
            "2016-12-31T23:59:60+01:00",
            "2026-09-11T16:41:00+24:00",
            "2026-09-11T16:41:00+02:60",
            "2026-09-11T16:41:00+0200",
            "2026-09-11T16:41:00+02",
            "2026-09-11T16:41:00\u{2212}02:00",
            "2026-09-1\u{661}T16:41:00Z",
            "2026-09-11T16:41:0\u{e9}Z",
        ] {
            assert!(Timestamp::parse(bad).is_none(), "{bad}");
        }
    }

    #[test]
    fn milliseconds_are_rounded_up() {
        for (text, millis) in [
            ("1970-01-01T00:00:00Z", 0),
            ("1970-01-01T00:00:00.1Z", 100),
            ("1970-01-01T00:00:01.0010Z", 1001),
            ("1970-01-01T00:00:01.0010001Z", 1002),
            ("1969-12-31T23:59:59.9999Z", 0),
            ("2016-12-31T23:59:60Z", 1_483_228_799_000),
        ] {
            assert_eq!(ceil_millis(text), Some(millis), "{text}");
        }
        assert_eq!(ceil_millis("now"), None);
    }

    #[test]
    fn instants_compare_whatever_their_notation() {
        assert_eq!(at("1970-01-01T00:00:00Z").seconds, 0);
        assert_eq!(at("2001-09-09T01:46:40Z").seconds, 1_000_000_000);
        assert_eq!(at("1969-12-31T23:59:59Z").seconds, -1);
        assert_eq!(at("0000-01-01T00:00:00Z").seconds, -62_167_219_200);
        assert_eq!(at("9999-12-31T23:59:59Z").seconds, 253_402_300_799);
        assert_eq!(at("2026-09-10T23:31:40-01:00"), at("2026-09-11T00:31:40.000z"));
        assert!(at("2026-09-11T18:00:00+02:00") < at("2026-09-11T17:00:00Z"));
        assert!(at("2026-09-11T00:00:00.5Z") < at("2026-09-11T00:00:00.51Z"));
        assert!(at("2026-09-11T00:00:00.09Z") < at("2026-09-11T00:00:00.1Z"));
        assert!(at("2026-09-11T00:00:00.10000000000000000000001Z") > at("2026-09-11T00:00:00.1Z"));
        let leap = at("2016-12-31T23:59:60Z");
        assert!(at("2016-12-31T23:59:59.999Z") < leap && leap < at("2017-01-01T00:00:00Z"));
        assert_eq!(leap, at("2016-12-31T15:59:60.0-08:00"));
        assert!(leap < at("2016-12-31T23:59:60.25Z"));
    }

    #[test]
    fn every_day_follows_the_one_before() {
        let mut expected = days_since_1970(0, 1, 1);
        for year in 0..=9999 {
            for month in 1..=12 {
                assert_eq!(days_since_1970(year, month, 1), expected, "{year}-{month}");
                let last = days_in_month(year, month);
                assert_eq!(date(expected), (year, month, 1));
                assert_eq!(date(expected + last - 1), (year, month, last));
                expected += last;
            }
        }
    }

    #[test]
    fn dates_are_gregorian() {
        for (ms, text) in [
            (0, "1970-01-01T00:00:00.000Z"),
            (951_782_400_123, "2000-02-29T00:00:00.123Z"),
            (1_789_144_860_000, "2026-09-11T16:41:00.000Z"),
            (-1, "1969-12-31T23:59:59.999Z"),
            (4_107_542_400_000, "2100-03-01T00:00:00.000Z"),
            (253_402_300_799_999, "9999-12-31T23:59:59.999Z"),
        ] {
            assert_eq!(Millis(ms).to_rfc3339(), text);
        }
    }

    #[test]
    fn retry_after_rounds_up_and_is_at_least_one() {
        assert_eq!(Millis(0).retry_after(Millis(29_001)), 30);
        assert_eq!(Millis(0).retry_after(Millis(1000)), 1);
        assert_eq!(Millis(5000).retry_after(Millis(1000)), 1);
    }
}
