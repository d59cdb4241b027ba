//! The canonical form (described at [`Value::write_canonical`]) and its hash.

use sha2::{Digest, Sha256};

use crate::document::Document;
use crate::lexer::plain_end;
use crate::number::Number;
use crate::parser::Node;
use crate::value::Value;

/// Enough that an ordinary message is hashed in one go, little enough to stay in the nearest cache.
const BUFFER: usize = 16 * 1024;

/// Takes the canonical form piece by piece.
trait Sink {
    fn put(&mut self, bytes: &[u8]);
    fn put_byte(&mut self, byte: u8);
}

impl Sink for Vec<u8> {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        self.extend_from_slice(bytes);
    }

    #[inline]
    fn put_byte(&mut self, byte: u8) {
        self.push(byte);
    }
}

/// Hashes in large pieces: a call of the hash for every token would cost more than the hashing.
struct Hasher {
    sha: Sha256,
    buffer: Vec<u8>,
}

impl Hasher {
    #[cold]
    fn flush(&mut self) {
        self.sha.update(&self.buffer);
        self.buffer.clear();
    }
}

impl Sink for Hasher {
    #[inline]
    fn put(&mut self, bytes: &[u8]) {
        if self.buffer.len() + bytes.len() > BUFFER {
            self.flush();
            if bytes.len() > BUFFER {
                self.sha.update(bytes);
                return;
            }
        }
        self.buffer.extend_from_slice(bytes);
    }

    #[inline]
    fn put_byte(&mut self, byte: u8) {
        if self.buffer.len() == BUFFER {
            self.flush();
        }
        self.buffer.push(byte);
    }
}

impl Value<'_> {
    /// Appends the canonical form: equal bytes if and only if equal as JSON values.
    ///
    /// The form is itself a JSON text, the shortest of its kind, in UTF-8 and without white space:
    ///
    /// - **Literals**: `null`, `true`, `false`.
    /// - **Strings**: between quotes, every character as itself but three kinds: the quote is `\"`, the
    ///   backslash is `\\`, a character below U+0020 is `\u00` and two lower-case hexadecimal digits. Nothing
    ///   is normalised: strings are equal when their code points are.
    /// - **Numbers**: zero, of either sign, is `0`. Any other is `-` if negative, then, if it is a whole number
    ///   of at most 21 digits, those digits; otherwise its coefficient, a whole number without leading or
    ///   trailing zeros, followed, unless the exponent is zero, by `e` and the exponent of ten, in digits
    ///   without leading zeros, with a `-` if negative. So `1.50` is `15e-1`, `1E+2` is `100`, `1e400` is `1e400`.
    /// - **Arrays**: `[`, the elements in order, separated by `,`, and `]`.
    /// - **Objects**: `{`, the members, each its name as a string, `:` and its value, separated by `,`, and `}`;
    ///   sorted by the UTF-8 bytes of the unescaped names. Members of the same name, which make a document
    ///   ambiguous, all stand, in the text's order.
    ///
    /// Hashes of this form are stored and compared for days, by nodes of different releases: it never changes.
    pub fn write_canonical(self, out: &mut Vec<u8>) {
        walk(self.doc, self.node, out);
    }

    /// SHA-256 of the [canonical form](Self::write_canonical).
    pub fn content_hash(self) -> [u8; 32] {
        // A snapshot hashes many small values of one document.
        let is_container = matches!(
            self.doc.nodes[self.node],
            Node::Array { .. } | Node::Object { .. }
        );
        let expected = self.doc.text.len().min(if is_container { BUFFER } else { 128 });
        let mut hasher = Hasher {
            sha: Sha256::new(),
            buffer: Vec::with_capacity(expected),
        };
        walk(self.doc, self.node, &mut hasher);
        hasher.flush();
        hasher.sha.finalize().into()
    }
}

/// A container that is being written.
enum Open {
    /// The elements that are left, and where the next one stands.
    Array { left: u32, node: usize },
    /// Where in `Document::order` the next member is, and where the last one ends.
    Object { next: u32, end: u32 },
}

fn walk(doc: &Document<'_>, root: usize, out: &mut impl Sink) {
    let mut open = Vec::new();
    let mut node = root;
    loop {
        let container = match doc.nodes[node] {
            Node::Array { count, .. } => Some(Open::Array {
                left: count,
                node: node + 1,
            }),
            Node::Object { count, order, .. } => Some(Open::Object {
                next: order,
                end: order + count,
            }),
            _ => None,
        };
        let mut first = container.is_some();
        match container {
            Some(container) => {
                out.put_byte(if matches!(container, Open::Array { .. }) {
                    b'['
                } else {
                    b'{'
                });
                open.push(container);
            }
            None => scalar(doc, node, out),
        }
        // On to the next value, closing what ends before it.
        node = loop {
            match open.last_mut() {
                None => return,
                Some(Open::Array { left: 0, .. }) => out.put_byte(b']'),
                Some(Open::Object { next, end }) if next == end => out.put_byte(b'}'),
                Some(Open::Array { left, node }) => {
                    if !first {
                        out.put_byte(b',');
                    }
                    let element = *node;
                    *left -= 1;
                    *node = doc.after(element);
                    break element;
                }
                Some(Open::Object { next, .. }) => {
                    if !first {
                        out.put_byte(b',');
                    }
                    let name = doc.order[*next as usize] as usize;
                    *next += 1;
                    scalar(doc, name, out);
                    out.put_byte(b':');
                    break name + 1;
                }
            }
            open.pop();
            first = false;
        };
    }
}

#[inline]
fn scalar(doc: &Document<'_>, node: usize, out: &mut impl Sink) {
    let text = doc.text.as_bytes();
    match doc.nodes[node] {
        // What had no escapes needs none: the text's own bytes, with its quotes.
        Node::Text { start, end } => out.put(&text[start as usize - 1..end as usize + 1]),
        Node::Unescaped { start, end } => {
            escape(&doc.unescaped.as_bytes()[start as usize..end as usize], out)
        }
        Node::Plain { start, end } => out.put(&text[start as usize..end as usize]),
        Node::Number { start, end } => {
            out.put(
                Number::of(&doc.text[start as usize..end as usize])
                    .canonical()
                    .as_bytes(),
            );
        }
        Node::Bool(true) => out.put(b"true"),
        Node::Bool(false) => out.put(b"false"),
        Node::Null => out.put(b"null"),
        Node::Array { .. } | Node::Object { .. } => {}
    }
}

fn escape(string: &[u8], out: &mut impl Sink) {
    const HEX: &[u8; 16] = b"0123456789abcdef";
    out.put_byte(b'"');
    let mut from = 0;
    loop {
        let stop = plain_end(string, from);
        out.put(&string[from..stop]);
        match string.get(stop) {
            Some(&control @ ..0x20) => {
                let [high, low] = [control >> 4, control & 15].map(|digit| HEX[usize::from(digit)]);
                out.put(&[b'\\', b'u', b'0', b'0', high, low]);
            }
            Some(&other) => out.put(&[b'\\', other]),
            None => break,
        }
        from = stop + 1;
    }
    out.put_byte(b'"');
}
