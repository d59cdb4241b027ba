//! The rules and their documentation.

use storybus_edi::rule;

#[test]
fn the_reference_explains_every_rule() {
    let reference = include_str!("../../../../docs/edi-reference.md");
    for name in rule::ALL {
        let row = format!("| `{name}` | ");
        assert!(reference.lines().any(|line| line.starts_with(&row)), "{name}");
    }
}

#[test]
fn the_outbox_knows_the_unclear_receipts_by_their_rules() {
    for unclear in storybus_sender::outbox::UNCLEAR_RECEIPTS {
        assert!(storybus_edi::rule::ALL.contains(&unclear), "{unclear}");
    }
}
