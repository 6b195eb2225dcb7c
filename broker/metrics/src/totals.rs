//! Writes the metrics of the whole broker that are not in the registry: requests, quantiles and averages.

use super::exposition::{Pages, ReaderGone};
use super::{Metrics, names};

impl Metrics {
    pub async fn write(&self, pages: &mut Pages) -> Result<(), ReaderGone> {
        self.requests.write(pages).await?;
        self.shared.flushes.write_ms(&mut pages.fixed, &names::LOG_FLUSH);
        self.transactions.write(&mut pages.fixed);
        self.share_state.write(pages);
        self.shares.write(pages).await?;
        self.parcels.write(&mut pages.fixed);
        super::zones::write(self, pages).await?;
        let waiting = [
            ("Fetch", &self.waiting.fetch),
            ("Produce", &self.waiting.produce),
            ("ShareFetch", &self.waiting.share_fetch),
        ];
        // The registry has the same gauges under their other name.
        pages.fixed.family(&names::PURGATORY_DELAYED);
        for (operation, gauge) in waiting {
            pages.fixed.sample(&[("delayedOperation", operation)], gauge.get() as f64);
        }
        Ok(())
    }
}
