//! Summary statistics of benchmark results: quantiles of durations and ratios, printed as one line.

use std::time::Duration;

use crate::raft::latency::median;

/// The explanation of [`slowdown`] below a table.
pub(crate) const SLOWDOWN_LEGEND: &str =
    "slowdown: median of the last five trials / of the first five";

/// The median of the last five times over that of the first five, if there are at least ten.
pub(crate) fn slowdown(times: &[f64]) -> Option<f64> {
    let (first, later) = times.split_first_chunk::<5>()?;
    let last = later.last_chunk::<5>()?;
    Some(median(*last) / median(*first))
}

/// Prints median, p90, p99 and maximum of some durations in milliseconds.
pub(crate) fn print(name: &str, durations: &mut [Duration]) {
    durations.sort();
    let ms = |d: Duration| d.as_secs_f64() * 1000.0;
    let Some(max) = durations.last() else {
        println!("{name:<32} no figures");
        return;
    };
    println!(
        "{name:<32} n {:>3}  p50 {:>7.1}  p90 {:>7.1}  p99 {:>7.1}  max {:>7.1}  ms",
        durations.len(),
        ms(quantile(durations, 50)),
        ms(quantile(durations, 90)),
        ms(quantile(durations, 99)),
        ms(*max),
    );
}

/// Prints median, minimum and maximum of some ratios.
pub(crate) fn print_ratio(name: &str, ratios: &mut [f64]) {
    ratios.sort_by(f64::total_cmp);
    match &*ratios {
        [] => println!("{name:<42} no figures"),
        [min, .., max] => println!(
            "{name:<42} n {:>3}  p50 {:.3}  min {min:.3}  max {max:.3}",
            ratios.len(),
            quantile(ratios, 50),
        ),
        [one] => println!("{name:<42} n   1  {one:.3}"),
    }
}

/// The smallest value that at least `percent` of the sorted values do not exceed.
pub(crate) fn quantile<T: Copy>(sorted: &[T], percent: usize) -> T {
    let rank = (sorted.len() * percent).div_ceil(100).max(1);
    sorted[rank - 1]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slowdown_compares_the_medians_of_both_ends() {
        let times = [9.0, 2.0, 1.0, 2.0, 2.0, 99.0, 6.0, 1.0, 50.0, 7.0, 5.0];
        assert_eq!(slowdown(&times), Some(3.0));
        assert_eq!(slowdown(&times[..9]), None);
    }

    #[test]
    fn quantiles_are_values_that_occurred() {
        let sorted: Vec<Duration> = (1..=20).map(Duration::from_millis).collect();
        assert_eq!(quantile(&sorted, 50), Duration::from_millis(10));
        assert_eq!(quantile(&sorted, 90), Duration::from_millis(18));
        assert_eq!(quantile(&sorted[..1], 50), Duration::from_millis(1));
    }
}
