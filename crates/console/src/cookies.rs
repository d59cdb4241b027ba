//! The console's cookies.

use std::time::Duration;

use http::header::COOKIE;

use crate::oidc::is_loopback;
use crate::request::Request;

/// The name of the session's cookie, without its prefix.
pub(crate) const SESSION: &str = "storybus";
/// Set when a user of single sign-on signs out. The next sign-in then asks who is at the desk.
pub(crate) const SIGNED_OUT: &str = "storybus-signed-out";
/// The chosen time zone. The script sets it at the first visit.
pub(crate) const ZONE: &str = "storybus-zone";

impl Request {
    /// Names and values. Browsers send the oldest cookie first.
    fn cookies(&self) -> impl Iterator<Item = (&str, &str)> {
        // Other programs on this host may have set cookies that are not text.
        let pairs = self
            .headers
            .get_all(COOKIE)
            .iter()
            .flat_map(|value| value.as_bytes().split(|b| *b == b';'));
        pairs.filter_map(|pair| str::from_utf8(pair).ok()?.trim().split_once('='))
    }

    pub(crate) fn cookie(&self, name: &str) -> Option<&str> {
        self.cookies()
            .find(|(own, _)| *own == name)
            .map(|(_, value)| value)
    }

    /// All private cookies, by their names without the prefix.
    pub(crate) fn private_cookies(&self) -> impl Iterator<Item = (&str, &str)> {
        let prefix = self.cookie_protection().0;
        self.cookies()
            .filter_map(move |(name, value)| Some((name.strip_prefix(prefix)?, value)))
    }

    /// The `Set-Cookie` value that deletes a private cookie.
    pub(crate) fn delete_private_cookie(&self, name: &str) -> String {
        self.set_private_cookie(name, "", Duration::ZERO)
    }

    /// A cookie that scripts and other hosts can neither read nor set.
    pub(crate) fn private_cookie(&self, name: &str) -> Option<&str> {
        self.cookie(&format!("{}{name}", self.cookie_protection().0))
    }

    /// The `Set-Cookie` value of such a cookie. `Lax`, so that links from a chat or an alert work.
    pub(crate) fn set_private_cookie(&self, name: &str, value: &str, lifetime: Duration) -> String {
        let ((prefix, secure), seconds) = (self.cookie_protection(), lifetime.as_secs());
        format!("{prefix}{name}={value}; Path=/; Max-Age={seconds}; HttpOnly; SameSite=Lax{secure}")
    }

    /// Safari drops `Secure` cookies even on `http://localhost`.
    fn cookie_protection(&self) -> (&'static str, &'static str) {
        let agent = self.header("user-agent");
        let is_safari = agent.contains("Safari/") && !agent.contains("Chrome/");
        let is_proxied = ["x-forwarded-for", "x-forwarded-proto", "forwarded"]
            .iter()
            .any(|name| self.headers.contains_key(*name));
        if is_safari && !is_proxied && is_loopback(self.header("host")) {
            ("", "")
        } else {
            ("__Host-", "; Secure")
        }
    }
}
