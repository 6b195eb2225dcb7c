//! Delays changes of the wanted number of brokers until the load has needed them for a while.

use host::Instant;

use crate::settings::Settings;

#[derive(Clone, Debug, Default)]
pub(crate) struct Scaling {
    /// The smallest change that every measurement since that time has needed.
    pending: Option<(u32, Instant)>,
}

impl Scaling {
    /// Returns the number to publish.
    pub(crate) fn follow(&mut self, published: u32, needed: u32, settings: &Settings, now: Instant) -> u32 {
        let same_way = self.pending.filter(|(number, _)| number.cmp(&published) == needed.cmp(&published));
        let (earlier, since) = same_way.unwrap_or((needed, now));
        let number = if needed > published { needed.min(earlier) } else { needed.max(earlier) };
        let delay = if needed > published { settings.scale_up_after } else { settings.scale_down_after };
        self.pending = (needed != published).then_some((number, since));
        if now - since >= delay { number } else { published }
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    /// Each need comes with its minute.
    fn published(needs: &[(u64, u32)]) -> u32 {
        let settings = crate::decide::tests::settings(&metadata::Image::default());
        let mut scaling = Scaling::default();
        needs.iter().fold(6, |published, (minute, needed)| {
            scaling.follow(
                published,
                *needed,
                &settings,
                Instant::from_start(Duration::from_secs(minute * 60)),
            )
        })
    }

    #[test]
    fn the_number_follows_only_a_lasting_need() {
        assert_eq!(published(&[(0, 9), (4, 9), (5, 6), (6, 9), (10, 9)]), 6);
        assert_eq!(published(&[(0, 9), (5, 30)]), 9);
        assert_eq!(published(&[(0, 3), (59, 3)]), 6);
        assert_eq!(published(&[(0, 3), (30, 5), (60, 3)]), 5);
        assert_eq!(published(&[(0, 3), (30, 9), (31, 3), (90, 3)]), 6);
    }
}
