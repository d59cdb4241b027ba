//! The text of members and elements.

use storybus_json::{Locator, split_array, split_object};

const VALUES: [&str; 8] = [
    "1e999",
    "null",
    r#""],}\"""#,
    r#""\\""#,
    r#""é\ud800""#,
    "[ ]",
    r#"{"$serde_json::private::RawValue": [{"]": "}"}]}"#,
    "[[1 ,\n2], {}]",
];

#[test]
fn each_value_is_found_byte_for_byte() {
    for separator in [",", " ,\r\n\t"] {
        let array = format!(" [{} ]\n", VALUES.join(separator));
        assert_eq!(split_array(&array).unwrap(), VALUES);
        let object = VALUES.map(|value| format!(r#""\u0061" :{value}"#));
        let object = format!("{{{}}}", object.join(separator));
        assert_eq!(
            split_object(&object).unwrap(),
            VALUES.map(|it| ("a".to_owned(), it))
        );
    }
}

#[test]
fn a_text_that_is_cut_or_has_wrong_punctuation_is_refused() {
    let whole = format!(r#"{{"a": [{}]}}"#, VALUES.join(","));
    for (end, _) in whole.char_indices() {
        assert_eq!(split_object(&whole[..end]), None, "{end}");
    }
    for text in ["[1,]", "[,1]", "[1 2]", "[1] 2", "{}", "[\"\n\"]", "[\"\\é"] {
        assert_eq!(split_array(text), None, "{text}");
    }
}

#[test]
fn a_pointer_finds_its_value_or_the_nearest_parent() {
    let text = r#" {"a/~": [0, {"b": true}], "c": "x"} "#;
    let mut locator = Locator::new(text);
    assert_eq!(locator.value("/a~1~0/1/b"), Some("true"));
    assert_eq!(locator.value("/c/0"), None);
    assert_eq!(locator.nearest_offset("/a~1~0/2/b"), text.find('[').unwrap());
    assert_eq!(locator.nearest_offset("/d"), 1);
}
