//! Which envelopes go into one batch.

use storybus_client::batch::fitting;

#[test]
fn a_batch_has_up_to_a_million_bytes_with_its_line_ends() {
    let line = vec![b'x'; 199_999];
    let mut envelopes = vec![line.as_slice(); 5];
    envelopes.push(b"x");
    assert_eq!(fitting(envelopes), 5);
}

#[test]
fn a_batch_ends_before_an_envelope_that_would_arrive_changed() {
    for untidy in ["{\n}", "{}\n", "{}\r", " "] {
        assert_eq!(fitting(["{ }", untidy, "{}"].map(str::as_bytes)), 1, "{untidy:?}");
    }
}
