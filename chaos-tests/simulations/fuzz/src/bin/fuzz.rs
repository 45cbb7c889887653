//! The libFuzzer entry point. It runs the target named by `REGENCY_FUZZ_TARGET`, after writing its seeds to
//! `REGENCY_FUZZ_CORPUS`.

#![no_main]

use std::path::Path;
use std::sync::LazyLock;

use regency_fuzz::{TARGETS, Target};

static TARGET: LazyLock<&Target> = LazyLock::new(|| {
    let name = std::env::var("REGENCY_FUZZ_TARGET").unwrap_or_default();
    let target = TARGETS.iter().find(|target| target.name == name);
    target.unwrap_or_else(|| panic!("there is no target '{name}'"))
});

fn write_seeds() {
    let corpus =
        std::env::var("REGENCY_FUZZ_CORPUS").expect("REGENCY_FUZZ_CORPUS names a directory");
    for (n, seed) in (TARGET.seeds)().iter().enumerate() {
        std::fs::write(Path::new(&corpus).join(format!("seed-{n}")), seed)
            .expect("a writable corpus");
    }
}

libfuzzer_sys::fuzz_target!(init: write_seeds(), |input: &[u8]| {
    (TARGET.run)(input);
});
