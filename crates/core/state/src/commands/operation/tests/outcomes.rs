//! Tests of the operation outcomes that `apply` returns for metrics: one per operation, finished or refused.

use super::*;
use crate::command::{ConversionSpec, InvalidOperation};

fn invalid(kind: OperationKind) -> Operation {
    Operation::Convert(ConversionSpec {
        feedback: None,
        operation: Err(InvalidOperation {
            kind: Some(kind),
            message: "it cannot be".to_owned(),
        }),
    })
}

fn end(kind: OperationKind, finished: bool) -> OperationOutcome {
    let kind = Some(kind);
    OperationOutcome { kind, finished }
}

#[test]
fn each_operation_of_an_accept_ends_once_however_often_the_call_is_repeated() {
    let mut world = World::new();
    let offer = world.offer();
    let accept = Command::AcceptOffers(AcceptOffers {
        framework: world.framework.clone(),
        offers: vec![Some(offer)],
        operations: vec![
            plain(reserve("cpus:1")),
            plain(ResourceOperation::Unreserve(reserved("mem:1"))),
            invalid(OperationKind::CreateDisk),
        ],
        refuse_for: DurationMs(0),
        content_digest: 1,
    });
    let applied = world.given.apply(accept.clone());
    let expected = [
        end(OperationKind::Reserve, true),
        end(OperationKind::Unreserve, false),
        end(OperationKind::CreateDisk, false),
    ];
    assert_eq!(applied.operations, expected);
    let repeated = world.given.apply(accept);
    assert_eq!(repeated.verdict, applied.verdict);
    assert_eq!(repeated.operations, []);
}

#[test]
fn operations_with_invalid_offers_end_refused() {
    let mut world = World::new();
    let applied = world.given.apply(Command::AcceptOffers(AcceptOffers {
        framework: world.framework.clone(),
        offers: vec![None],
        operations: vec![plain(reserve("cpus:1"))],
        refuse_for: DurationMs(0),
        content_digest: 1,
    }));
    assert!(applied.verdict.is_err());
    assert_eq!(applied.operations, [end(OperationKind::Reserve, false)]);
}

#[test]
fn a_refused_operation_of_an_operator_is_not_counted() {
    let mut world = World::new();
    let made = world.for_operator(reserve("cpus:1"));
    assert_eq!(made.operations, [end(OperationKind::Reserve, true)]);
    let refused = world.for_operator(reserve("cpus:1000"));
    assert!(refused.verdict.is_err());
    assert_eq!(refused.operations, []);
}

#[test]
fn kinds_have_the_numbers_of_mesos_and_no_two_the_same() {
    for kind in OperationKind::ALL {
        assert_eq!(OperationKind::from_number(kind.number()), Some(kind));
    }
    assert_eq!(OperationKind::from_number(1), None, "LAUNCH");
}
