//! Why an attempt failed, and whether the bus may have done it.

use std::time::Duration;

use storybus_protocol::rule;

use super::Connection;
use crate::answer::{About, Left};
use crate::error::{Error, Rejection};
use crate::http::{NoReply, NoReplyKind, Reply};
use crate::retry::is_temporary;
use crate::text::without;
use crate::token::{NoToken, Token};

/// An attempt without a final answer, or with a rejection.
pub(crate) struct Failed {
    /// The result of the call, if this attempt is the last.
    pub(crate) error: Error,
    /// Why it failed, in a few words.
    pub(crate) reason: String,
    /// Whether another attempt may succeed.
    pub(crate) temporary: bool,
    /// How long the bus asks to wait.
    pub(crate) retry_after: Option<Duration>,
    /// Whether the bus may have received the request.
    pub(crate) sent: bool,
    /// Whether the bus may have done what was asked.
    pub(crate) done: bool,
}

impl Failed {
    /// The request could not be created.
    pub(crate) fn unsent(error: Error) -> Self {
        Self {
            reason: error.to_string(),
            error,
            temporary: false,
            retry_after: None,
            sent: false,
            done: false,
        }
    }

    /// The answer is no answer of a bus.
    pub(crate) fn not_a_bus(why: String) -> Self {
        Self {
            sent: true,
            done: true,
            ..Self::unsent(Error::NotABus(why))
        }
    }

    /// Whether the bus rejected the request by this rule.
    pub(crate) fn has(&self, rule: &str) -> bool {
        matches!(&self.error, Error::Rejected(rejection) if rejection.has(rule))
    }

    pub(super) fn or_temporary(self, is_temporary: bool) -> Self {
        Self {
            temporary: self.temporary || is_temporary,
            ..self
        }
    }

    /// Whether something other than the bus has answered 404.
    pub(super) fn is_foreign_not_found(&self) -> bool {
        matches!(&self.error, Error::Rejected(rejection) if rejection.status == 404 && rejection.violations.is_empty())
    }

    /// Whether the bus does not have what was asked for.
    pub(crate) fn is_not_found(&self) -> bool {
        matches!(&self.error, Error::Rejected(rejection) if rejection.status == 404)
    }
}

impl Connection {
    pub(crate) fn rejected(&self, reply: &Reply, token: &Token) -> Failed {
        // The server may not be a bus, and may repeat what it was sent.
        let secret = self.tokens.secret();
        let mut secrets = vec![token.text(), secret.expose()];
        // A bus issues longer ones. A short one may be part of a word.
        secrets.retain(|secret| secret.len() >= 16);
        let body = without(String::from_utf8_lossy(&reply.body).into_owned(), &secrets);
        let rejection = Rejection::read(reply.status, body);
        let first = rejection.violations.first();
        // A proxy's answer and an internal error leave open whether the bus has done it.
        let undone = [
            rule::BUS_UNAVAILABLE,
            rule::BUS_HELD,
            rule::RATE_EXCEEDED,
            rule::BATCH_NOT_ATTEMPTED,
        ];
        let undone = undone.into_iter().any(|rule| rejection.has(rule));
        Failed {
            reason: rejection.summary(),
            // No retry helps after a restore: the caller has to resend other messages first.
            temporary: is_temporary(reply.status, first.map(|violation| violation.rule.as_str()))
                && !rejection.has(rule::BUS_RESTORED),
            retry_after: reply.retry_after,
            sent: true,
            done: reply.status >= 500 && !undone,
            error: Error::Rejected(rejection),
        }
    }

    pub(crate) fn no_reply(&self, no_reply: &NoReply) -> Failed {
        let sent = no_reply.left == Left::Maybe;
        let url = &self.base;
        let reason = match no_reply.kind {
            NoReplyKind::ConnectionRefused => {
                format!("{url} cannot be reached: the connection was refused; is the bus running?")
            }
            _ => format!("{url} cannot be reached: {}", no_reply.detail),
        };
        let no_tls = no_reply.kind == NoReplyKind::NoTls;
        let needs_tls = no_reply.kind == NoReplyKind::NeedsTls;
        // At the first contact this is a missing setting. Later it may be a renewal that gets undone.
        let untrusted = no_reply.kind == NoReplyKind::Untrusted && !self.http.has_had_answer();
        Failed {
            error: if no_tls {
                Error::NoTls { url: url.to_string() }
            } else if needs_tls {
                Error::Invalid(reason.clone())
            } else {
                Error::Unavailable {
                    reason: reason.clone(),
                    sent,
                }
            },
            reason,
            temporary: !(no_tls || needs_tls || untrusted),
            retry_after: None,
            sent,
            done: sent,
        }
    }

    pub(crate) fn no_token(&self, no_token: NoToken) -> Failed {
        if let Some(no_reply) = &no_token.no_reply {
            return Failed {
                sent: false,
                done: false,
                ..self.no_reply(no_reply)
            };
        }
        let temporary = no_token.about == About::Moment;
        let reason = no_token.detail;
        let error = match no_token.status {
            Some(400 | 401) => Error::Login(reason.clone()),
            _ if temporary => Error::Unavailable {
                reason: reason.clone(),
                sent: false,
            },
            _ if self.tokens.is_signed() => Error::Login(reason.clone()),
            _ => Error::NotABus(reason.clone()),
        };
        Failed {
            error,
            reason,
            temporary,
            retry_after: no_token.retry_after,
            sent: false,
            done: false,
        }
    }
}
