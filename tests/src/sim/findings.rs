//! Collects the results of a run's clients: violated guarantees, and how often the expected events happened.

use std::collections::BTreeMap;

const EXAMPLES_PER_VIOLATION_MAX: usize = 3;

#[derive(Clone, Debug, Default)]
pub struct Findings {
    pub broken: Vec<String>,
    pub happened: BTreeMap<&'static str, usize>,
}

impl Findings {
    pub fn count(&mut self, event: &'static str) {
        *self.happened.entry(event).or_default() += 1;
    }

    pub fn report(&mut self, violation: &str, details: std::fmt::Arguments<'_>) {
        if self.broken.iter().filter(|line| line.starts_with(violation)).count() < EXAMPLES_PER_VIOLATION_MAX
        {
            tracing::error!("{violation}: {details}");
            self.broken.push(format!("{violation}: {details}"));
        }
    }
}
