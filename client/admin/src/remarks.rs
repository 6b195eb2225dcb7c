//! The messages of an operation that continues after some of its items have failed.

#[derive(Clone, Debug, Default)]
pub struct Remarks {
    pub notes: Vec<String>,
    pub failures: Vec<String>,
}

impl Remarks {
    pub fn note(&mut self, text: impl Into<String>) {
        self.notes.push(text.into());
    }

    /// Records the failure of one item, unless another item has failed with the same message.
    pub fn failure(&mut self, text: impl Into<String>) {
        let text = text.into();
        if !self.failures.contains(&text) {
            self.failures.push(text);
        }
    }
}
