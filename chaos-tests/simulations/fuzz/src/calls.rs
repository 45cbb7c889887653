//! Fuzz targets for calls of the Mesos v1 APIs, in JSON and protobuf: decoding takes no more memory than the computed
//! footprint, and a decoded call can be validated, encoded and decoded again.

use regency_testkit::malformed::Content;
use regency_testkit::malformed::calls::{self, Ids};
use regency_wire::v1::{agent, executor, master, scheduler};
use regency_wire::{ContentType, HasLayout, WireMessage, decode, encode, validate};

/// Allowance for error messages and their paths.
const SLACK_BYTES: usize = 16 << 10;

fn seeds(content_type: ContentType) -> Vec<Vec<u8>> {
    let id = || "0f9c6b1e-5d0a-4c52-9a34-7b1f2e8d6c40".to_owned();
    let ids = Ids {
        framework: id(),
        stream: id(),
        agent: id(),
        offer: id(),
        task: id(),
    };
    let all = [
        calls::scheduler(&ids),
        calls::operator(&ids),
        calls::executor("f", "e"),
        calls::operator_of_agent("c"),
    ];
    let bodies =
        all.into_iter()
            .flatten()
            .filter_map(|valid| match (valid.content, content_type) {
                (Content::Message { json, .. }, ContentType::Json) => Some(json.into_bytes()),
                (Content::Message { binary, .. }, ContentType::Protobuf) => Some(binary),
                _ => None,
            });
    bodies.filter(|body| !body.is_empty()).collect()
}

pub(crate) fn json_seeds() -> Vec<Vec<u8>> {
    seeds(ContentType::Json)
}

pub(crate) fn protobuf_seeds() -> Vec<Vec<u8>> {
    seeds(ContentType::Protobuf)
}

pub(crate) fn json(input: &[u8]) -> bool {
    any_call(ContentType::Json, input)
}

pub(crate) fn protobuf(input: &[u8]) -> bool {
    any_call(ContentType::Protobuf, input)
}

fn any_call(content_type: ContentType, input: &[u8]) -> bool {
    let checked = [
        read::<scheduler::Call>(content_type, input)
            .map(|it| validate::scheduler::check(&it, None).is_ok()),
        read::<master::Call>(content_type, input).map(|it| validate::operator::check(&it).is_ok()),
        read::<executor::Call>(content_type, input)
            .map(|it| validate::executor::check(&it).is_ok()),
        read::<agent::Call>(content_type, input).map(|it| validate::agent::check(&it).is_ok()),
    ];
    checked.iter().any(Option::is_some)
}

fn read<M: WireMessage + HasLayout>(content_type: ContentType, input: &[u8]) -> Option<M> {
    let footprint = match content_type {
        ContentType::Json => regency_footprint::json(M::LAYOUT, input, usize::MAX),
        ContentType::Protobuf => regency_footprint::protobuf(M::LAYOUT, input, usize::MAX),
    };
    let mut message = None;
    let used = allocation_counter::measure(|| message = decode::<M>(content_type, input).ok());
    // The counter sees a `Vec` that grows with its old and its new buffer.
    let allowed = footprint / 2 * 3 + SLACK_BYTES;
    assert!(
        used.bytes_max <= allowed as u64,
        "{} bytes for a footprint of {footprint}",
        used.bytes_max
    );
    let message = message?;
    let again = decode::<M>(content_type, &encode(content_type, &message));
    again.expect("what was read can be written and read again");
    Some(message)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_footprint_covers_long_lists_in_every_form() {
        let operations = r#"{},{"launch":{}},{"launch_group":null}"#;
        let limits = (0..3000)
            .map(|n| format!(r#""{n}":{{"value":1}}"#))
            .collect::<Vec<_>>()
            .join(",");
        for json in [
            format!(
                r#"{{"accept":{{"operations":[{}]}}}}"#,
                [operations; 3000].join(",")
            ),
            format!(
                r#"{{"revive":{{"roles":[{}]}}}}"#,
                [r#""r""#; 9000].join(",")
            ),
            format!(
                r#"{{"reconcile":{{"tasks":[{}]}}}}"#,
                [r#"{"task_id":{"value":"t"},"slave_id":{"value":"a"}}"#; 3000].join(",")
            ),
            format!(
                r#"{{"subscribe":{{"framework_info":{{"user":"","name":"","offer_filters":{{"r":{{"min_allocatable_resources":{{"quantities":{{"quantities":{{{limits}}}}}}}}}}}}}}}}}"#
            ),
        ] {
            let call = read::<scheduler::Call>(ContentType::Json, json.as_bytes()).expect("a call");
            let binary = encode(ContentType::Protobuf, &call);
            assert!(binary.len() > 10_000 && protobuf(&binary));
        }
    }
}
