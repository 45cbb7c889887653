//! The encoding of high-water marks: in messages between masters, and in the file that keeps them across restarts.

use std::collections::BTreeMap;
use std::path::Path;

use prost::Message as _;
use regency_rpc::proto::regency::raft::v1 as proto;
use regency_types::ClusterId;

use crate::convert;
use crate::log::HighWater;
use crate::types::Member;

pub(super) fn mark_to_proto(member: Member, mark: HighWater) -> proto::HighWater {
    proto::HighWater {
        member: Some(convert::member_to_proto(member)),
        term: mark.term,
        index: mark.index,
    }
}

pub(super) fn mark_from_proto(mark: &proto::HighWater) -> Option<(Member, HighWater)> {
    let member = convert::member_from_proto(mark.member.as_ref()?).ok()?;
    let term = mark.term;
    let index = mark.index;
    Some((member, HighWater { term, index }))
}

/// Writes the marks as an `IdentifyResponse`, followed by its CRC-32.
pub(super) fn write_marks(
    file: &Path,
    cluster: ClusterId,
    marks: &BTreeMap<Member, HighWater>,
) -> std::io::Result<()> {
    let content = proto::IdentifyResponse {
        cluster_id: convert::cluster_to_proto(cluster),
        high_water: marks
            .iter()
            .map(|(member, mark)| mark_to_proto(*member, *mark))
            .collect(),
        ..Default::default()
    };
    let mut bytes = content.encode_to_vec();
    bytes.extend(crc32fast::hash(&bytes).to_be_bytes());
    let temporary_path = file.with_extension("new");
    std::fs::write(&temporary_path, bytes)?;
    std::fs::rename(temporary_path, file)
}

/// Reads the saved marks; `None` if the file is missing, incomplete, or of another cluster.
pub(super) fn read_marks(
    file: &Path,
    cluster: ClusterId,
) -> std::io::Result<Option<BTreeMap<Member, HighWater>>> {
    match std::fs::read(file) {
        Ok(bytes) => Ok(decode_marks(&bytes, cluster)),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(None),
        Err(error) => Err(error),
    }
}

fn decode_marks(bytes: &[u8], cluster: ClusterId) -> Option<BTreeMap<Member, HighWater>> {
    let (content, crc) = bytes.split_last_chunk::<4>()?;
    if u32::from_be_bytes(*crc) != crc32fast::hash(content) {
        return None;
    }
    let content = proto::IdentifyResponse::decode(content).ok()?;
    let file_cluster = convert::cluster_from_proto(&content.cluster_id).ok()?;
    (file_cluster == cluster).then(|| {
        content
            .high_water
            .iter()
            .filter_map(mark_from_proto)
            .collect()
    })
}

#[cfg(test)]
mod tests {
    use regency_types::{Incarnation, NodeId};

    use super::*;

    #[test]
    fn what_is_written_down_is_of_one_cluster_and_whole() {
        let dir = tempfile::tempdir().expect("temporary directory");
        let file = dir.path().join("high-water");
        let member = Member {
            node: NodeId(2),
            incarnation: Incarnation(22),
        };
        let marks = BTreeMap::from([(member, HighWater { term: 3, index: 9 })]);
        let read = |cluster| read_marks(&file, ClusterId(cluster)).expect("readable");
        assert_eq!(read(5), None);
        read_marks(dir.path(), ClusterId(5)).expect_err("a failed read is not a missing file");
        write_marks(&file, ClusterId(5), &marks).expect("written");
        assert_eq!(read(5), Some(marks));
        assert_eq!(read(6), None);
        let mut bytes = std::fs::read(&file).expect("there");
        bytes.pop();
        std::fs::write(&file, &bytes).expect("writable");
        assert_eq!(read(5), None);
        std::fs::write(&file, b"").expect("writable");
        assert_eq!(read(5), None);
    }
}
