//! Positions labels near the ends of their lines without overlap.

/// Returns the positions nearest to `wanted` that are at least `gap` apart and, if they fit, within `low..=high`.
pub(super) fn spread(wanted: &[f64], gap: f64, low: f64, high: f64) -> Vec<f64> {
    let mut order: Vec<usize> = (0..wanted.len()).collect();
    order.sort_by(|&one, &other| wanted[one].total_cmp(&wanted[other]));
    // Labels that would touch form a block around their mean; blocks that touch are joined.
    let mut blocks: Vec<(f64, usize)> = Vec::new();
    for (rank, &label) in order.iter().enumerate() {
        let mut block = (wanted[label] - gap * rank as f64, 1);
        while let Some(&(position, count)) = blocks.last().filter(|(position, _)| *position > block.0) {
            let both = count + block.1;
            block = ((position * count as f64 + block.0 * block.1 as f64) / both as f64, both);
            blocks.pop();
        }
        blocks.push(block);
    }
    let mut placed = vec![0.0; wanted.len()];
    let positions = blocks.into_iter().flat_map(|(position, count)| std::iter::repeat_n(position, count));
    let span = gap * wanted.len().saturating_sub(1) as f64;
    for ((rank, label), position) in order.into_iter().enumerate().zip(positions) {
        placed[label] = position.min(high - span).max(low) + gap * rank as f64;
    }
    placed
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn labels_with_room_stay_and_others_part() {
        assert_eq!(spread(&[50.0, 10.0], 15.0, 0.0, 100.0), [50.0, 10.0]);
        assert_eq!(spread(&[50.0, 50.0, 50.0], 10.0, 0.0, 100.0), [40.0, 50.0, 60.0]);
        assert_eq!(spread(&[98.0, 99.0], 10.0, 0.0, 100.0), [90.0, 100.0]);
        assert_eq!(spread(&[1.0, 0.0], 10.0, 0.0, 100.0), [10.0, 0.0]);
        assert_eq!(spread(&[], 10.0, 0.0, 100.0), Vec::<f64>::new());
    }
}
