//! Tests of log entries and snapshots against fixtures: those of released versions stay readable, and this version
//! writes the same bytes as at its release.
//!
//! `cargo run -p regency-stored --example bless_fixtures` writes missing fixtures, and never changes an existing one.

use std::path::{Path, PathBuf};

use regency_state::State;
use regency_state_testkit::arbitrary;
use regency_stored::{COMMAND_VERSION, STATE_VERSION, decode_proposal, decode_state};

use crate::samples;

fn read(name: &str) -> Vec<u8> {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/fixtures/v1");
    let path: PathBuf = folder.join(name);
    std::fs::read(&path).unwrap_or_else(|e| panic!("{}: {e}", path.display()))
}

#[test]
fn every_kind_of_command_has_a_sample() {
    let places: Vec<usize> = samples::commands()
        .iter()
        .map(arbitrary::kind_index)
        .collect();
    assert_eq!(places, (0..arbitrary::N_COMMANDS).collect::<Vec<_>>());
}

#[test]
fn commands_of_version_1_are_read() {
    for command in samples::commands() {
        let name = format!("command-{}.bin", command.name());
        let proposal = samples::proposal(command);
        assert_eq!(decode_proposal(&read(&name)), Ok(proposal), "{name}");
    }
    for (name, command) in samples::multipart_commands() {
        let proposal = samples::proposal(command);
        assert_eq!(decode_proposal(&read(name)), Ok(proposal), "{name}");
    }
    assert_eq!(
        decode_proposal(&read("command-register_agent-able.bin")),
        Ok(samples::proposal(samples::register_with_abilities()))
    );
    assert_eq!(
        decode_proposal(&read("command-accept_offers-conversions.bin")),
        Ok(samples::proposal(samples::conversions()))
    );
    assert_eq!(
        decode_proposal(&read("command-transaction-claims.bin")),
        Ok(samples::proposal(samples::pools::transaction_with_claims()))
    );
}

#[test]
fn batches_of_level_21_are_read() {
    let names = ["accept_offers", "apply_reports", "kill_task", "transaction"];
    let mut commands = samples::commands();
    commands.retain(|it| names.contains(&it.name()));
    let batch = regency_state::Command::Batch(regency_state::Batch { commands });
    assert_eq!(
        decode_proposal(&read("command-batch-any.bin")),
        Ok(samples::proposal(batch))
    );
}

#[test]
fn withdrawals_of_level_16_are_read() {
    assert_eq!(
        decode_proposal(&read("command-transaction-withdrawal.bin")),
        Ok(samples::proposal(samples::transaction::withdrawal()))
    );
    assert_eq!(
        decode_state(&read("state-withdrawn.bin")),
        Ok(samples::transaction::state_with_withdrawal())
    );
}

#[test]
fn states_of_version_1_are_read() {
    let full = decode_state(&read("state-full.bin")).unwrap();
    assert_eq!(full.to_parts(), samples::state().to_parts());
    assert_eq!(full, samples::state());
    assert_eq!(
        decode_state(&read("state-hashed.bin")),
        Ok(samples::state_with_hashes())
    );
    assert_eq!(
        decode_state(&read("state-descended.bin")),
        Ok(samples::state_with_ancestor())
    );
    assert_eq!(
        decode_state(&read("state-raised.bin")),
        Ok(samples::state_with_raised_level())
    );
    assert_eq!(
        decode_state(&read("state-led.bin")),
        Ok(samples::state_with_leader_changes())
    );
    assert_eq!(
        decode_state(&read("state-able.bin")),
        Ok(samples::state_with_abilities())
    );
    assert_eq!(
        decode_state(&read("state-secured.bin")),
        Ok(samples::access::state_with_audit_trail())
    );
    assert_eq!(
        decode_state(&read("state-claimed.bin")),
        Ok(samples::pools::state_with_claim())
    );
    let operated = decode_state(&read("state-operated.bin")).unwrap();
    assert_eq!(operated, samples::state_with_operations());
    assert_eq!(
        operated.to_parts(),
        samples::state_with_operations().to_parts()
    );
    assert_eq!(
        decode_state(&read("state-governed.bin")),
        Ok(samples::state_with_quotas())
    );
    assert_eq!(
        decode_state(&read("state-described.bin")),
        Ok(samples::state_with_updated_framework())
    );
    assert_eq!(
        decode_state(&read("state-under_maintenance.bin")),
        Ok(samples::under_maintenance())
    );
    assert_eq!(
        decode_state(&read("state-executing.bin")),
        Ok(samples::state_with_executor())
    );
    assert_eq!(
        decode_state(&read("state-grouped.bin")),
        Ok(samples::state_with_task_groups())
    );
    assert_eq!(decode_state(&read("state-empty.bin")), Ok(State::default()));
}

#[test]
fn this_version_writes_the_fixtures_of_its_version() {
    assert_eq!(
        (COMMAND_VERSION, STATE_VERSION),
        (1, 1),
        "a new version needs a folder of fixtures of its own, beside those of the old one"
    );
    for (name, bytes) in samples::all() {
        assert_eq!(bytes, read(&name), "{name}");
    }
}
