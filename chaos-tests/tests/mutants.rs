//! Tests of the mutants: every patch applies, and the mutants of the model's log are detected. Those of the product
//! need the patched copy of the tree, `chaos-tests/simulations/mutants/run`.

use std::collections::BTreeSet;
use std::fs;
use std::time::Duration;

use regency_chaos_tests::model::campaign::Plan;
use regency_chaos_tests::model::{N_STEPS_MAX, history, mutants, shrink, trace_of};
use regency_chaos_tests::mutant_patches;
use regency_mutants::{Mutant, Suite, select};

#[test]
fn every_change_finds_its_place_once_and_every_defect_has_one() {
    let root = mutant_patches::root();
    let all = mutant_patches::read(root).expect("the changes can be read");
    let mut put = BTreeSet::new();
    for change in &all {
        let path = root.join(&change.file);
        let text = fs::read_to_string(&path).expect("a file that is changed is there");
        if let Err(error) = mutant_patches::apply(&text, change) {
            panic!("{error}");
        }
        let named = change.put.split("on!(").skip(1);
        put.extend(named.filter_map(|rest| rest.split(')').next().map(str::to_owned)));
    }
    for mutant in Mutant::ALL {
        let is_own = mutant.suite() == Suite::ModelItself;
        assert_eq!(put.contains(mutant.name()), !is_own, "{}", mutant.name());
    }
    assert!(put.iter().all(|name| Mutant::named(name).is_some()));
}

#[test]
fn the_copy_loses_what_the_tree_no_longer_has() {
    let folder = tempfile::tempdir().expect("a temporary directory");
    let tree = folder.path().join("tree");
    let copy = folder.path().join("copy");
    fs::create_dir_all(tree.join("chaos-tests/simulations/mutants/changes"))
        .expect("it is writable");
    let files = ["chaos-tests/moved/mod.rs", "removed.rs", "target/built"];
    for file in files.map(|it| copy.join(it)) {
        fs::create_dir_all(file.parent().expect("it has one")).expect("it is writable");
        fs::write(file, "").expect("it is writable");
    }
    mutant_patches::copy(&tree, &copy).expect("it can be copied");
    assert_eq!(files.map(|it| copy.join(it).exists()), [false, false, true]);
}

/// One test for all of it: the defect that is switched on is switched on for all threads.
#[test]
fn defects_of_the_log_are_found_and_their_history_shrunk() {
    let plan = Plan {
        from: 0,
        n_seeds: 50_000,
        n_threads: std::thread::available_parallelism().map_or(1, |n| n.get()),
        time_max: Duration::from_secs(60),
    };
    let hunts = mutants::run(plan, Mutant::for_suite(Suite::ModelItself));
    assert!(hunts.len() >= 4);
    assert!(
        hunts.iter().all(|hunt| hunt.found.is_some()),
        "{}",
        mutants::table(&hunts)
    );

    let hunt = hunts
        .iter()
        .find(|hunt| hunt.mutant == Mutant::ActBeforeSync)
        .expect("it is one of them");
    let found = hunt.found.as_ref().expect("all were found");
    select(Some(hunt.mutant));
    let ops = history(found.seed, N_STEPS_MAX);
    let kept = shrink(found.seed, &ops, found.failure.invariant);
    let trace = trace_of(found.seed, &kept);
    select(None);
    assert!(
        kept.len() < ops.len() / 2,
        "{} of {}",
        kept.len(),
        ops.len()
    );
    let last = trace.last().expect("a trace says something");
    assert!(last.contains(found.failure.invariant), "{last}");
}
