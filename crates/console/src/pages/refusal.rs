//! Why a publish was refused, as far as the bus has kept it.

use askama::Template;
use storybus_core::domain::activity::RefusedPublish;

use crate::link::Link;
use crate::text;

struct Reason<'a> {
    rule: &'a str,
    path: Option<&'a str>,
    sentence: Option<&'a str>,
}

#[derive(Template)]
#[template(path = "reasons.html")]
pub(super) struct Reasons<'a> {
    /// The page of a rule, in the workspace of the refusal.
    page: Link,
    reasons: Vec<Reason<'a>>,
    has_more: bool,
}

impl<'a> Reasons<'a> {
    pub(super) fn of(refused: &'a RefusedPublish) -> Self {
        let mut reasons = Vec::new();
        for rule in &refused.rules {
            let count = reasons.len();
            let kept = refused.violations.iter().filter(|it| it.rule == rule.as_str());
            reasons.extend(kept.map(|it| Reason {
                rule,
                path: it.path.as_deref(),
                sentence: Some(&it.message),
            }));
            // Earlier releases kept no sentences, and only the first violations have theirs.
            let bare = |path| Reason {
                rule,
                path,
                sentence: None,
            };
            if reasons.len() == count {
                let places = refused.paths.iter().filter(|place| place.rule == *rule);
                reasons.extend(places.map(|place| bare(Some(place.path.as_str()))));
            }
            if reasons.len() == count {
                reasons.push(bare(None));
            }
        }
        Self {
            page: Link::to("rule").with("w", &refused.workspace),
            reasons,
            has_more: refused.has_more_violations,
        }
    }
}
