//! Shrinking of a failing sequence of steps.

/// Removes steps for as long as the rest still `fails`.
pub fn minimize<T: Clone>(steps: &[T], fails: impl Fn(&[T]) -> bool) -> Vec<T> {
    let mut kept = steps.to_vec();
    if !fails(&kept) {
        return kept;
    }
    // Ever smaller pieces, then single steps until none can go.
    let mut piece = kept.len().div_ceil(2).max(1);
    loop {
        let mut shorter = false;
        let mut start = 0;
        while start < kept.len() {
            let end = (start + piece).min(kept.len());
            let without = [&kept[..start], &kept[end..]].concat();
            if fails(&without) {
                kept = without;
                shorter = true;
            } else {
                start = end;
            }
        }
        if piece == 1 && !shorter {
            return kept;
        }
        piece = (piece / 2).max(1);
    }
}
