//! What people and scripts read: tables, JSON, times, and refusals in words.

pub(crate) mod json;
pub(crate) mod markdown;
mod print;
pub(crate) mod refusals;
pub(crate) mod secret;
mod table;
pub(crate) mod times;

pub(crate) use print::{
    Yes, again, answer, confirm, document, line, note, quoted, read_on, stdout, text, value,
};
pub(crate) use table::{Cell, Fields, Table, Tone, columns, count, fields, next, span};
