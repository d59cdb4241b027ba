//! Certificates and keys in PEM, as people save and join them.

/// Prepares PEM for a parser, which silently skips a block unless its first line starts with `-----BEGIN`.
///
/// `cat` joins two files in one line if the first has no last line end, and keeps the byte-order mark
/// of the second. PEM itself is ASCII, so dropping all other bytes removes those marks, undoes UTF-16,
/// and accepts any encoding of the text around the blocks. A block that is commented out stays so.
#[must_use]
pub fn normalize(pem: &[u8]) -> String {
    let is_text = |byte: &&u8| byte.is_ascii_graphic() || byte.is_ascii_whitespace();
    let text: String = pem.iter().filter(is_text).copied().map(char::from).collect();
    let mut lines = String::with_capacity(text.len());
    for line in text.lines().flat_map(|line| line.split('\r')) {
        let (first, rest) = split_after_end(line.trim());
        for part in [Some(first), rest].into_iter().flatten() {
            lines.push_str(part);
            lines.push('\n');
        }
    }
    lines
}

/// Separates `-----END LABEL-----` at the start of a line from what follows it.
fn split_after_end(line: &str) -> (&str, Option<&str>) {
    match line
        .strip_prefix("-----END ")
        .and_then(|rest| rest.split_once("-----"))
    {
        Some((_, rest)) if !rest.is_empty() => (&line[..line.len() - rest.len()], Some(rest.trim_start())),
        _ => (line, None),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BLOCK: &str = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";

    #[test]
    fn any_two_files_can_be_joined() {
        let windows = BLOCK.replace('\n', "\r\n");
        let utf16 = format!("\u{feff}{windows}");
        let forms = [
            BLOCK.into(),
            BLOCK.trim_end().into(),
            format!("{} ", BLOCK.trim_end()).into(),
            format!("\u{feff}{BLOCK}").into(),
            format!("{windows}\u{1a}").into(),
            BLOCK.replace('\n', "\n  ").into(),
            utf16
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect::<Vec<u8>>(),
        ];
        for first in &forms {
            for second in &forms {
                let joined = [first.as_slice(), second].concat();
                assert_eq!(
                    normalize(&joined).trim_end(),
                    BLOCK.repeat(2).trim_end(),
                    "{joined:?}"
                );
            }
        }
    }

    #[test]
    fn text_around_the_blocks_stays_outside_them() {
        let joined = [
            BLOCK.trim_end().as_bytes(),
            b"subject=M\xfcnchen\n",
            BLOCK.as_bytes(),
        ]
        .concat();
        assert_eq!(normalize(&joined), format!("{BLOCK}subject=Mnchen\n{BLOCK}"));
        let commented: String = BLOCK.lines().map(|line| format!("# {line}\n")).collect();
        assert_eq!(normalize(commented.as_bytes()), commented);
    }
}
