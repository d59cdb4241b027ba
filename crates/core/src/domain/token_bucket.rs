//! The arithmetic of token buckets. An engine stores only the time at which a bucket is full again.

use super::connection::Rate;
use super::time::Millis;

/// A rate at one moment. Its numbers are microseconds.
pub struct TokenBucket {
    /// The moment.
    pub now: i64,
    /// How long one token takes to come back.
    pub interval: i64,
    /// How long an empty bucket takes to be full.
    size: i64,
}

impl TokenBucket {
    /// The bucket of a rate at this time.
    #[must_use]
    pub fn new(rate: Rate, now: Millis) -> Self {
        let interval = 1_000_000 / i64::from(rate.per_second.max(1));
        Self {
            now: now.0.saturating_mul(1000),
            interval,
            size: interval * i64::from(rate.burst.max(1)),
        }
    }

    /// The latest `full_at` of a bucket that has a token now.
    #[must_use]
    pub fn limit(&self) -> i64 {
        self.now.saturating_add(self.size - self.interval)
    }

    /// Takes a token, and returns the new `full_at`. The error is when an empty bucket has one again.
    pub fn take(&self, full_at: i64) -> Result<i64, Millis> {
        let full_at = full_at.max(self.now);
        match full_at - self.limit() {
            ..=0 => Ok(full_at.saturating_add(self.interval)),
            over => Err(Millis((self.now + over + 999).div_euclid(1000))),
        }
    }

    /// When the bucket is certainly full, so that it need not be stored.
    #[must_use]
    pub fn expires_at(&self) -> Millis {
        Millis(self.now.saturating_add(self.size) / 1000 + 1000)
    }
}
