//! How long explorations run.

/// Picks by `STORYBUS_EXPLORE`: not set for seconds, `whole` for minutes, `deep` for hours.
///
/// # Panics
///
/// When the variable has another value.
#[must_use]
pub fn by_length<T>(short: T, whole: T, deep: T) -> T {
    let length = std::env::var("STORYBUS_EXPLORE").unwrap_or_default();
    assert!(
        matches!(length.as_str(), "" | "whole" | "deep"),
        "STORYBUS_EXPLORE is {length:?}: set it to whole or deep, or unset it"
    );
    match length.as_str() {
        "whole" => whole,
        "deep" => deep,
        _ => short,
    }
}
