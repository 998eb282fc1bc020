//! Which part of a partition is compared.

use quorate_base::Offset;

/// Parts into which a large partition is divided.
const PARTS: Offset = 100;
/// Smaller parts would cost more requests than they save.
const PART_MIN: Offset = 1000;

/// Chooses evenly distributed parts.
pub struct Sample {
    share: f64,
    /// Reaches 1 when the next part is to be compared.
    due: f64,
    has_chosen: bool,
}

impl Sample {
    /// `share` of all records, from 0 to 1. Another `start` from 0 to 1 chooses other parts.
    pub fn new(share: f64, start: f64) -> Sample {
        Sample { share, due: start, has_chosen: false }
    }

    /// Whether everything is compared.
    pub fn is_all(&self) -> bool {
        self.share >= 1.0
    }

    /// The parts of these offsets to compare.
    pub fn ranges(&mut self, from: Offset, end: Offset) -> Vec<(Offset, Offset)> {
        if self.is_all() {
            return vec![(from, end)];
        }
        let step = ((end - from) / PARTS).max(PART_MIN);
        let (mut ranges, mut next) = (Vec::new(), from);
        while next < end {
            let after = next.saturating_add(step).min(end);
            self.due += self.share;
            if self.due >= 1.0 {
                self.due -= 1.0;
                ranges.push((next, after));
            }
            next = after;
        }
        // An empty sample would always look identical.
        if !self.has_chosen && ranges.is_empty() && from < end {
            let first = from + ((end - from - step).max(0) as f64 * self.due) as Offset;
            ranges.push((first, first.saturating_add(step).min(end)));
        }
        self.has_chosen |= !ranges.is_empty();
        ranges
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sample_is_as_large_as_asked_and_evenly_spread() {
        let mut sample = Sample::new(0.1, 0.55);
        let ranges = sample.ranges(5, 1_000_005);
        assert_eq!(ranges.len(), 10);
        assert_eq!(ranges[0], (40_005, 50_005));
        // Of many small partitions, every tenth.
        let small: usize = (0..100).map(|_| sample.ranges(0, 10).len()).sum();
        assert_eq!(small, 10);
        assert_eq!(Sample::new(1.0, 0.0).ranges(3, 9), [(3, 9)]);
    }
}
