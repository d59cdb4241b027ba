//! Keeps each page of a list within what a Lambda function may answer.
//!
//! The core estimates the size of some lists while it reads them. Only the finished answer has the exact
//! size, so a page that is too large is read again with half of its entries.

use storybus_json::{split_array, split_object};

use crate::answer::Answer;
use crate::extract::decode;

/// As base64, and with its headers, such a body fits into Lambda's 6 MiB.
const MAX_BYTES: usize = 4_600_000;
/// Each list takes the number of its entries from one of these parameters, and ignores the other.
const LIMITS: [&str; 2] = ["limit", "max"];

/// The query that asks for half of the answer's entries, if the answer is a page that is too large.
pub(crate) fn shorter_query(query: &str, answer: &Answer) -> Option<String> {
    let body = answer.as_ref().ok()?.body();
    if body.len() <= MAX_BYTES {
        return None;
    }
    let half = count_entries(body).filter(|count| *count > 1)? / 2;
    let others = query.split('&').filter(|pair| !is_limit(pair));
    let mut pairs: Vec<String> = others.map(str::to_owned).collect();
    pairs.extend(LIMITS.map(|name| format!("{name}={half}")));
    // A route without pages would give the same answer again and again.
    Some(pairs.join("&")).filter(|shorter| shorter != query)
}

fn is_limit(pair: &str) -> bool {
    let name = pair.split_once('=').map_or(pair, |(name, _)| name);
    decode(name, true).is_some_and(|name| LIMITS.contains(&name.as_str()))
}

/// The length of the list that is the largest member of a JSON object.
fn count_entries(body: &[u8]) -> Option<usize> {
    let members = split_object(str::from_utf8(body).ok()?)?;
    let (_, largest) = members.into_iter().max_by_key(|(_, json)| json.len())?;
    Some(split_array(largest)?.len())
}
