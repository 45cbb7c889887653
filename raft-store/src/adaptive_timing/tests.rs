//! Tests of which evidence stretches which timeouts, and for how long.

use super::*;

const SECOND: Duration = Duration::from_secs(1);
/// A delay that one doubling of the default timing tolerates.
const NEAR_MISS: Duration = Duration::from_millis(80);

fn lan() -> AdaptiveTiming {
    AdaptiveTiming::new(Timing::default(), SECOND)
}

fn note_evidence(timing: &AdaptiveTiming, cause: StretchCause) {
    for _ in 0..3 {
        match cause {
            StretchCause::LateWakeUps => timing.note_late_wake_up(NEAR_MISS),
            StretchCause::SlowDisk => timing.note_sync(NEAR_MISS * 2),
            StretchCause::Election => timing.note_failed_campaigns(1),
            StretchCause::Leader => timing.note_leader_level(1),
            StretchCause::RoundTrip => timing.note_round_trip(NodeId(2), NEAR_MISS / 2),
            StretchCause::SlowQuorum | StretchCause::LateLeader => {
                timing.note_late_heartbeat(NEAR_MISS, cause);
            }
        }
    }
}

#[test]
fn each_cause_has_its_scope_and_fixed_timing_ignores_all() {
    for (cause, level, level_in_next_term) in [
        (StretchCause::LateWakeUps, 1, 1),
        (StretchCause::RoundTrip, 1, 1),
        (StretchCause::Leader, 1, 0),
        (StretchCause::LateLeader, 1, 0),
        (StretchCause::SlowQuorum, 1, 0),
        (StretchCause::SlowDisk, 0, 0),
        (StretchCause::Election, 0, 0),
    ] {
        let timing = lan();
        note_evidence(&timing, cause);
        assert_eq!(timing.level(), level, "{cause:?}");
        assert_eq!(timing.cause(), (level > 0).then_some(cause));
        assert_eq!(timing.vote_cause(), Some(cause));
        assert_eq!(timing.for_log_syncs(), Timing::default().stretched(1));
        timing.refresh(1, 0);
        assert_eq!(timing.level(), level_in_next_term, "{cause:?}");

        let fixed = Timing {
            adaptive: false,
            ..Timing::default()
        };
        let timing = AdaptiveTiming::new(fixed, NEAR_MISS);
        note_evidence(&timing, cause);
        assert_eq!([timing.in_force(), timing.for_log_syncs()], [fixed; 2]);
        assert_eq!(timing.vote_cause(), None);
        assert_eq!(timing.disk_stall_max(), NEAR_MISS);
    }
}

#[test]
fn outages_stretch_nothing() {
    let timing = lan();
    for term in 1..=20 {
        timing.refresh(term, 0);
        timing.note_late_heartbeat(SECOND, StretchCause::LateLeader);
        timing.note_late_wake_up(SECOND * 60);
        assert_eq!(timing.for_log_syncs(), Timing::default());
    }
}

#[test]
fn a_slow_sync_lengthens_the_disk_stall_timeout() {
    let timing = lan();
    timing.note_sync(SECOND);
    assert_eq!(timing.disk_stall_max(), SECOND * 2);
}

#[test]
fn heartbeat_and_lease_stretch_only_as_far_as_every_follower_does() {
    let timing = lan();
    let configured = timing.configured();
    timing.note_follower_level(NodeId(2), 2);
    timing.note_follower_level(NodeId(3), 0);
    note_evidence(&timing, StretchCause::SlowQuorum);
    assert_eq!(timing.in_force().election_max, configured.election_max * 2);
    assert_eq!(timing.in_force().heartbeat, configured.heartbeat);
    assert_eq!(timing.shortest_among_members(), configured);
    assert_eq!(timing.longest_among_members(), configured.stretched(2));
    timing.note_follower_level(NodeId(3), 1);
    assert_eq!(timing.in_force(), configured.stretched(1));
}

#[test]
fn slow_syncs_of_its_own_keep_no_leader_in_office_that_cannot_commit() {
    let timing = lan();
    let waits = || [Duration::ZERO, 60 * SECOND].map(|led_for| timing.give_way_after(led_for));
    assert_eq!(waits(), [SECOND, 3 * SECOND]);
    for _ in 0..10 {
        timing.note_sync(2 * SECOND);
    }
    assert!(timing.stall_max() >= 12 * SECOND);
    assert_eq!(waits(), [3 * SECOND; 2]);
}
