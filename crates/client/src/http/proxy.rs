//! Patterns in `NO_PROXY`, such as `*.example.org` and `10.*`, which reqwest reads as plain names.
//! And a proxy whose variable ends with a line end, which reqwest silently leaves out.

use hyper_util::client::proxy::matcher::Matcher;
use reqwest::Proxy;

/// The proxy of the environment, if reqwest's own rules do not suffice.
pub(super) fn with_patterns() -> Option<Proxy> {
    let list = variable("NO_PROXY").unwrap_or_default().to_ascii_lowercase();
    let patterns: Vec<String> = list
        .split(',')
        .map(str::trim)
        .filter(|entry| entry.starts_with('*') || entry.ends_with(['*', '.']))
        .map(str::to_owned)
        .collect();
    let [all, http, https] =
        ["ALL_PROXY", "HTTP_PROXY", "HTTPS_PROXY"].map(|name| variable(name).unwrap_or_default());
    let usual = if [&all, &http, &https]
        .iter()
        .any(|proxy| proxy.ends_with(['\r', '\n']))
    {
        Matcher::builder()
            .all(all.trim())
            .http(http.trim())
            .https(https.trim())
            .no(list)
            .build_lossy()
    } else if patterns.is_empty() {
        return None;
    } else {
        Matcher::from_env()
    };
    Some(Proxy::custom(move |url| {
        let host = url.host_str()?;
        if patterns.iter().any(|pattern| matches(pattern, host)) {
            return None;
        }
        usual.intercept(&url.as_str().parse().ok()?)?;
        let name = match url.scheme() {
            "https" => "HTTPS_PROXY",
            _ => "HTTP_PROXY",
        };
        // The matcher's own answer lacks the proxy's password.
        [name, "ALL_PROXY"]
            .into_iter()
            .filter_map(|name| Some(variable(name)?.trim().to_owned()))
            .find(|proxy| !proxy.is_empty())
    }))
}

fn variable(name: &str) -> Option<String> {
    std::env::var(name)
        .or_else(|_| std::env::var(name.to_ascii_lowercase()))
        .ok()
}

fn matches(pattern: &str, host: &str) -> bool {
    match pattern.strip_prefix('*') {
        Some(ending) => host.ends_with(ending),
        None => host.starts_with(pattern.trim_end_matches('*')),
    }
}
