//! Tests of the systemd units in `deploy/`: restart policy, kill mode, state directories, flags.
//!
//! The settings are described in systemd.unit(5), systemd.service(5), systemd.exec(5) and systemd.kill(5).

use std::path::{Path, PathBuf};

/// The space-separated values of a setting in a section.
fn words(unit: &str, section: &str, setting: &str) -> Vec<String> {
    let file = format!("../../../deploy/systemd/regency-{unit}.service");
    let text = std::fs::read_to_string(Path::new(env!("CARGO_MANIFEST_DIR")).join(file));
    let text = text.expect("a unit file").replace("\\\n", " ");
    let header = format!("[{section}]");
    let lines = text.lines().skip_while(|line| *line != header).skip(1);
    let lines = lines.take_while(|line| !line.starts_with('['));
    let values = lines.filter_map(|line| line.strip_prefix(setting)?.strip_prefix('='));
    values
        .flat_map(str::split_whitespace)
        .map(str::to_owned)
        .collect()
}

#[test]
fn no_number_of_failed_starts_keeps_a_unit_down() {
    for unit in ["agent", "discovery", "master"] {
        assert_eq!(words(unit, "Unit", "StartLimitIntervalSec"), ["0"]);
        assert_eq!(words(unit, "Service", "Restart"), ["on-failure"]);
    }
}

#[test]
fn stopping_the_agent_spares_tasks_and_an_oom_kill_of_a_task_spares_the_agent() {
    assert_eq!(words("agent", "Service", "KillMode"), ["process"]);
    assert_eq!(words("agent", "Service", "OOMPolicy"), ["continue"]);
}

/// systemd gives everything in a state directory to the user of the unit.
#[test]
fn no_unit_owns_the_files_of_another() {
    let owned = |unit| {
        let words = words(unit, "Service", "StateDirectory");
        words.into_iter().map(PathBuf::from).collect::<Vec<_>>()
    };
    let dirs = ["agent", "discovery", "master"].map(owned).concat();
    for (position, dir) in dirs.iter().enumerate() {
        for other in &dirs[..position] {
            let apart = !dir.starts_with(other) && !other.starts_with(dir);
            assert!(apart, "{} and {}", dir.display(), other.display());
        }
    }
}

#[test]
fn the_units_use_only_existing_flags() {
    for unit in ["agent", "discovery", "master"] {
        let line = words(unit, "Service", "ExecStart");
        let help = crate::program::command()
            .args([unit, "--help"])
            .output()
            .expect("the binary runs");
        let help = String::from_utf8_lossy(&help.stdout);
        let flags: Vec<_> = line.iter().filter(|word| word.starts_with("--")).collect();
        assert!(flags.len() > 2 && line[1] == unit, "{line:?}");
        for flag in flags {
            assert!(help.contains(&format!("{flag} <")), "{unit} has no {flag}");
        }
    }
}
