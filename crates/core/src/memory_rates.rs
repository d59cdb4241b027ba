//! Token buckets in memory.

use std::collections::HashMap;
use std::sync::{Mutex, MutexGuard, PoisonError};

use async_trait::async_trait;

use crate::domain::connection::Rate;
use crate::domain::time::Millis;
use crate::domain::token_bucket::TokenBucket;
use crate::ports::{Rates, StoreError};

/// How many buckets are kept that are not full.
const CAPACITY: usize = 65_536;

/// Buckets in memory. A bucket is nothing but the time at which it is full again, so a full one need not be kept; at the
/// capacity the half that would be full first is forgotten.
#[derive(Debug)]
pub struct MemoryRates {
    /// When each bucket is full again, in microseconds.
    full_at: Mutex<HashMap<Box<str>, i64>>,
    capacity: usize,
}

impl Default for MemoryRates {
    fn default() -> Self {
        Self {
            full_at: Mutex::default(),
            capacity: CAPACITY,
        }
    }
}

impl MemoryRates {
    fn buckets(&self) -> MutexGuard<'_, HashMap<Box<str>, i64>> {
        self.full_at.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Makes room: full buckets go, then the half of the others that would be full first.
fn forget(buckets: &mut HashMap<Box<str>, i64>, now: i64, capacity: usize) {
    buckets.retain(|_, full_at| *full_at > now);
    if buckets.len() * 2 <= capacity {
        return;
    }
    let mut times: Vec<i64> = buckets.values().copied().collect();
    let (_, median, _) = times.select_nth_unstable(buckets.len() / 2);
    let median = *median;
    // Of buckets that are full at the same time all go.
    buckets.retain(|_, full_at| *full_at > median);
}

#[async_trait]
impl Rates for MemoryRates {
    async fn take(&self, bucket: &str, rate: Rate, now: Millis) -> Result<Option<Millis>, StoreError> {
        let rate = TokenBucket::new(rate, now);
        let mut buckets = self.buckets();
        if let Some(full_at) = buckets.get_mut(bucket) {
            return Ok(rate.take(*full_at).map(|after| *full_at = after).err());
        }
        if buckets.len() >= self.capacity {
            forget(&mut buckets, rate.now, self.capacity);
        }
        let taken = rate.take(rate.now);
        Ok(taken.map(|after| buckets.insert(bucket.into(), after)).err())
    }

    async fn give_back(&self, bucket: &str, rate: Rate, now: Millis) -> Result<(), StoreError> {
        let rate = TokenBucket::new(rate, now);
        let mut buckets = self.buckets();
        if let Some(full_at) = buckets.get_mut(bucket) {
            *full_at -= rate.interval;
            if *full_at <= rate.now {
                buckets.remove(bucket);
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RATE: Rate = Rate {
        per_second: 2,
        burst: 3,
    };

    fn done<T>(call: impl Future<Output = Result<T, StoreError>>) -> T {
        futures::FutureExt::now_or_never(call).unwrap().unwrap()
    }

    #[test]
    fn what_is_given_back_leaves_nothing_behind() {
        let rates = MemoryRates::default();
        for _ in 0..3 {
            assert_eq!(done(rates.take("b", RATE, Millis(0))), None);
        }
        for _ in 0..3 {
            done(rates.give_back("b", RATE, Millis(0)));
        }
        assert!(rates.buckets().is_empty());
    }

    #[test]
    fn memory_is_bounded_and_the_emptiest_buckets_stay() {
        let rates = MemoryRates {
            full_at: Mutex::default(),
            capacity: 100,
        };
        for _ in 0..3 {
            assert_eq!(done(rates.take("empty", RATE, Millis(0))), None);
        }
        for n in 0..10_000 {
            assert_eq!(done(rates.take(&format!("n{n}"), RATE, Millis(0))), None);
            assert!(rates.buckets().len() <= 100);
        }
        assert!(done(rates.take("empty", RATE, Millis(0))).is_some());
        for n in 0..200 {
            done(rates.take(&format!("later{n}"), RATE, Millis(3_600_000)));
        }
        assert!(!rates.buckets().contains_key("empty"), "full by then");
    }
}
