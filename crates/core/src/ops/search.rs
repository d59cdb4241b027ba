//! Compares words as people type them.

use unicode_normalization::UnicodeNormalization as _;
use unicode_normalization::char::canonical_combining_class;

/// The combining class of the marks that voice a kana. They make another letter, not an accent.
const KANA_VOICING: u8 = 8;

/// The words of a search.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Words(Vec<String>);

impl Words {
    /// Splits what a person has typed.
    #[must_use]
    pub fn of(search: &str) -> Self {
        Self(fold(search).split_whitespace().map(str::to_owned).collect())
    }

    /// Whether there is nothing to search for.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether each word is in one of the texts.
    pub fn are_in<'a>(&self, texts: impl IntoIterator<Item = &'a str>) -> bool {
        if self.is_empty() {
            return true;
        }
        let texts: Vec<_> = texts.into_iter().map(fold).collect();
        (self.0.iter()).all(|word| texts.iter().any(|text| text.contains(word)))
    }
}

/// A text without the differences of case, accents, Unicode form and typography. It is only for
/// comparing.
#[must_use]
pub fn fold(text: &str) -> String {
    if text.is_ascii() {
        return text.to_ascii_lowercase().replace('`', "'");
    }
    // The acute accent that people type for an apostrophe would decompose into a space.
    let letters = text.chars().map(|c| if c == '´' { '\'' } else { c });
    let mut folded = String::with_capacity(text.len());
    for c in letters.nfkd().flat_map(char::to_lowercase) {
        match c {
            // Letters that Unicode does not decompose.
            'ß' => folded.push_str("ss"),
            'æ' => folded.push_str("ae"),
            'œ' => folded.push_str("oe"),
            'þ' => folded.push_str("th"),
            'ø' => folded.push('o'),
            'ł' => folded.push('l'),
            'đ' | 'ð' => folded.push('d'),
            'ħ' => folded.push('h'),
            'ı' => folded.push('i'),
            'ς' => folded.push('σ'),
            'ى' | 'ی' => folded.push('ي'),
            'ک' => folded.push('ك'),
            '`' | '‘' | '’' | '‚' | 'ʼ' | 'ʻ' | '′' | '׳' => folded.push('\''),
            '“' | '”' | '„' | '«' | '»' | '״' => folded.push('"'),
            '\u{2010}'..='\u{2015}' | '\u{2212}' | '־' => folded.push('-'),
            // The soft hyphen, the Arabic tatweel, and characters without a width.
            '\u{AD}' | '\u{640}' | '\u{61C}' | '\u{200B}'..='\u{200F}' | '\u{202A}'..='\u{202E}' => {}
            '\u{2060}'..='\u{2069}' | '\u{FE00}'..='\u{FE0F}' | '\u{FEFF}' => {}
            _ if matches!(canonical_combining_class(c), 0 | KANA_VOICING) => folded.push(c),
            _ => {}
        }
    }
    // Otherwise ホ would be found in ポ, and 가 in 감.
    folded.nfc().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_letter_is_found_in_any_form_and_not_in_another_letter() {
        for (typed, text, is_found) in [
            ("CO2", "CO₂", true),
            ("ﾎﾟｰ", "ポーランド", true),
            ("\u{1100}\u{1161}\u{11B7}", "감사", true),
            ("ホ", "ポーランド", false),
            ("가", "감사", false),
        ] {
            assert_eq!(Words::of(typed).are_in([text]), is_found, "{typed}");
        }
    }
}
