//! Fuzz target for the ZooKeeper facade: the size of the replies stays in proportion to the requests. Each request of
//! the input follows a byte with its length.

use regency_zookeeper::{LeaderView, replay};

/// A reply has a header, a path, and the description of a node or of a leader.
const REPLY_BYTES_MAX: usize = 512;

/// Operations are numbered as in `ZooDefs.OpCode`.
pub(crate) fn seeds() -> Vec<Vec<u8>> {
    let path = |text: &str| [&[0, 0, 0, text.len() as u8], text.as_bytes()].concat();
    let watching = |text: &str| [path(text), vec![1]].concat();
    let list = [vec![0, 0, 0, 1], path("/mesos")].concat();
    let requests = [
        (3, watching("/mesos/json.info_0000000003")),
        (4, watching("/mesos")),
        (12, watching("/mesos")),
        (9, path("/")),
        (101, [vec![0; 8], list.repeat(3)].concat()),
    ];
    let frames = requests.map(|(operation, body)| {
        [
            vec![8 + body.len() as u8, 0, 0, 0, 1, 0, 0, 0, operation],
            body,
        ]
        .concat()
    });
    [frames.concat()].into_iter().chain(frames).collect()
}

pub(crate) fn run(mut input: &[u8]) -> bool {
    let frames = std::iter::from_fn(|| {
        let length = *input.split_off_first()?;
        input.split_off(..usize::from(length))
    });
    let view = LeaderView {
        term: 1,
        elected_ms: 0,
        master_info: "{}".into(),
    };
    let replies = replay("/mesos".parse().expect("a path"), view, frames);
    assert!(replies.iter().all(|reply| reply.len() <= REPLY_BYTES_MAX));
    !replies.is_empty()
}
