//! The value of `--nvidia-gpu-devices`.

use std::collections::BTreeSet;
use std::str::FromStr;

/// The indexes of the GPUs that an agent assigns; never empty.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GpuDevices(pub(crate) BTreeSet<u32>);

impl FromStr for GpuDevices {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> anyhow::Result<Self> {
        let mut devices = BTreeSet::new();
        for word in text.split(',').map(str::trim) {
            let Ok(index) = word.parse() else {
                anyhow::bail!(
                    "'{word}' is no index of a GPU; give those that 'nvidia-smi -L' lists, as in 0,1"
                );
            };
            let is_new = devices.insert(index);
            anyhow::ensure!(is_new, "the GPU {index} is listed twice");
        }
        Ok(Self(devices))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn devices_are_distinct_indexes() {
        assert_eq!("3, 0".parse().ok(), Some(GpuDevices([0, 3].into())));
        for (bad, part) in [
            ("", "''"),
            ("0,all", "'all'"),
            ("1,01", "1 is listed twice"),
        ] {
            let error = bad.parse::<GpuDevices>().expect_err(bad).to_string();
            assert!(error.contains(part), "{error}");
        }
    }
}
