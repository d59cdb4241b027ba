//! When a page of messages is full.

/// The room that is left on a page. The first item always fits, so that a reader makes progress.
#[derive(Debug)]
pub struct PageBudget {
    items: usize,
    bytes: Option<usize>,
    is_empty: bool,
}

impl PageBudget {
    /// The room of an empty page with these limits.
    #[must_use]
    pub fn new(items: usize, bytes: usize) -> Self {
        Self {
            items: items.max(1),
            bytes: Some(bytes),
            is_empty: true,
        }
    }

    /// Whether the page has its most items.
    #[must_use]
    pub fn is_spent(&self) -> bool {
        self.items == 0
    }

    /// Takes room for an item of this size, if it fits. After one that does not fit, none does.
    pub fn take(&mut self, size: usize) -> bool {
        self.bytes = self.bytes.and_then(|left| left.checked_sub(size));
        let fits = std::mem::take(&mut self.is_empty) || (!self.is_spent() && self.bytes.is_some());
        self.items -= usize::from(fits);
        fits
    }
}
