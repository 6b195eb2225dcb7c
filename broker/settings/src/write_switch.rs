//! Whether this cluster accepts writes at all. Each request asks, so the result needs no lock.
//!
//! **Invariant:** writes stop as soon as the broker learns of a reason. They resume only after the replicas have applied
//! the metadata, and so have their new leader epochs.

use std::sync::atomic::{AtomicU32, Ordering};

use metadata::Image;

#[derive(Debug)]
pub struct WriteSwitch {
    /// The promotion under which this cluster accepts writes: 0 if it does not, and the maximum without a pair.
    writable_promotion: AtomicU32,
    /// A promotion of the partner that the controller may not know yet, or else 1.
    required_promotion: AtomicU32,
}

impl Default for WriteSwitch {
    fn default() -> WriteSwitch {
        WriteSwitch { writable_promotion: AtomicU32::new(u32::MAX), required_promotion: AtomicU32::new(1) }
    }
}

impl WriteSwitch {
    /// False unless this cluster is unpaired or the primary.
    #[inline]
    pub fn is_on(&self) -> bool {
        self.writable_promotion.load(Ordering::SeqCst) >= self.required_promotion.load(Ordering::SeqCst)
    }

    /// Whether the partner has a promotion that the metadata lacks, because no controller could store it.
    pub fn is_superseded(&self, image: &Image) -> bool {
        image
            .configs
            .pair()
            .is_some_and(|pair| pair.promotion < self.required_promotion.load(Ordering::SeqCst))
    }

    pub fn note_published(&self, image: &Image) {
        self.writable_promotion.fetch_min(writable_promotion(image), Ordering::SeqCst);
    }

    pub fn note_applied(&self, image: &Image) {
        if image.configs.pair().is_none() {
            self.required_promotion.store(1, Ordering::SeqCst);
        }
        self.writable_promotion.store(writable_promotion(image), Ordering::SeqCst);
    }

    /// Stops writes under earlier promotions, also without a controller.
    pub fn note_promotion(&self, promotion: u32) {
        self.required_promotion.fetch_max(promotion, Ordering::SeqCst);
    }
}

fn writable_promotion(image: &Image) -> u32 {
    image.configs.pair().map_or(u32::MAX, |pair| if pair.phase.accepts_writes() { pair.promotion } else { 0 })
}
