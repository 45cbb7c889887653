//! Invariant I18: no client and no fault makes a master exceed the scenario's memory limit.

use super::Verdict;
use crate::history::History;

pub(super) fn check(history: &History) -> Verdict {
    let mut verdict = Verdict::new(
        "I18",
        "memory is bounded",
        "No master uses more memory than memory_max_mib",
    );
    for peak in &history.memory {
        verdict.count_check();
        if peak.bytes > history.memory_max_bytes {
            let description = format!("master {} used {} MiB", peak.master, peak.bytes >> 20);
            verdict.add_violation_at(peak.at_us, description);
        }
    }
    verdict
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::history::MemorySample;

    #[test]
    fn memory_above_the_limit_is_a_violation() {
        let of = |bytes| {
            check(&History {
                memory: vec![MemorySample {
                    at_us: 0,
                    master: 1,
                    bytes,
                }],
                memory_max_bytes: 1 << 20,
                ..History::default()
            })
        };
        assert!(of(1 << 20).holds());
        assert_eq!(of((1 << 20) + 1).n_violations, 1);
    }
}
