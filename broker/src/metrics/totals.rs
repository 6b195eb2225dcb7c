//! Writes the counters of the whole broker: requests, flushes, delayed operations and ISR changes.

use super::exposition::{Pages, ReaderGone};
use super::{Metrics, names};

impl Metrics {
    pub(crate) async fn write(&self, pages: &mut Pages) -> Result<(), ReaderGone> {
        self.requests.write(pages).await?;
        self.shared.flushes.write_ms(pages, &names::LOG_FLUSH, self.shared.flush_count.get());
        self.transactions.write(pages);
        self.share_state.write(pages);
        self.shares.write(pages).await?;
        let waiting = [
            ("Fetch", &self.waiting.fetch),
            ("Produce", &self.waiting.produce),
            ("ShareFetch", &self.waiting.share_fetch),
        ];
        for name in [&names::PURGATORY_SIZE, &names::PURGATORY_DELAYED] {
            pages.family(name);
            for (operation, gauge) in &waiting {
                pages.sample(&[("delayedOperation", operation)], gauge.get() as f64);
            }
        }
        pages.single(&names::PRODUCE_EXPIRES, self.waiting.produce_expires.get() as f64);
        pages.single(&names::ISR_SHRINKS, self.replication.isr_shrinks.get() as f64);
        pages.single(&names::ISR_EXPANDS, self.replication.isr_expands.get() as f64);
        pages.single(&names::FAILED_ISR_UPDATES, self.replication.failed_isr_updates.get() as f64);
        Ok(())
    }
}
