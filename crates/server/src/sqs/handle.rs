//! Receipt handles: `<consumer>.<the bus's handle>@<time of the receive>`.
//!
//! SQS has different errors for an expired handle and for one that it has never issued, and counts the
//! longest visibility from the receive.

use storybus_core::Bus;
use storybus_core::domain::delivery::Delivery;
use storybus_core::domain::time::Millis;
use storybus_core::ops::Caller;
use storybus_core::ports::Memo;

pub(super) fn write(caller: &Caller, delivery: &Delivery, received_at: Millis) -> String {
    format!(
        "{}.{}@{}",
        caller.connection.id, delivery.receipt_handle, received_at.0
    )
}

/// The bus's handle and the time of its receive.
pub(super) fn read<'a>(caller: &Caller, text: &'a str) -> Option<(&'a str, Millis)> {
    let own = text
        .strip_prefix(caller.connection.id.as_str())?
        .strip_prefix('.')?;
    let (handle, at) = own.rsplit_once('@')?;
    Some((handle, Millis(at.parse().ok()?)))
}

/// When a receive that can be repeated first returned this message, so that its handles stay the same.
pub(super) async fn first_received_at(bus: &Bus, caller: &Caller, first: &Delivery) -> Millis {
    let (memos, now) = (&bus.ports().memos, bus.ports().clock.now());
    let memo = Memo::sqs_receive(&caller.connection.id, &first.receipt_handle);
    if let Ok(true) = memos
        .add(memo.key(), &now.0.to_string(), memo.expires_at(now))
        .await
    {
        return now;
    }
    memo.get(&**memos).await.unwrap_or_default().unwrap_or(now)
}
