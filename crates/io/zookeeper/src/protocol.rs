//! Requests and replies of the ZooKeeper client protocol, as of 3.4.
//!
//! An *xid* is the client's number of a request, which the reply repeats. A *zxid* is ZooKeeper's number of a change;
//! here it is the leader's Raft term.

use crate::jute::{MalformedRequest, Reader, Writer};

/// ZooKeeper's operation codes.
mod opcode {
    pub(super) const CREATE: i32 = 1;
    pub(super) const DELETE: i32 = 2;
    pub(super) const EXISTS: i32 = 3;
    pub(super) const GET_DATA: i32 = 4;
    pub(super) const SET_DATA: i32 = 5;
    pub(super) const GET_ACL: i32 = 6;
    pub(super) const SET_ACL: i32 = 7;
    pub(super) const GET_CHILDREN: i32 = 8;
    pub(super) const SYNC: i32 = 9;
    pub(super) const PING: i32 = 11;
    pub(super) const GET_CHILDREN2: i32 = 12;
    pub(super) const CHECK: i32 = 13;
    pub(super) const MULTI: i32 = 14;
    pub(super) const CREATE2: i32 = 15;
    pub(super) const RECONFIG: i32 = 16;
    pub(super) const CREATE_CONTAINER: i32 = 19;
    pub(super) const CREATE_TTL: i32 = 21;
    pub(super) const AUTH: i32 = 100;
    pub(super) const SET_WATCHES: i32 = 101;
    pub(super) const CLOSE_SESSION: i32 = -11;
}

/// The first message of a client, which opens or resumes a session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ConnectRequest {
    /// The highest zxid that this client has seen, at any server.
    pub(crate) last_zxid: i64,
    /// The session timeout it wishes, in milliseconds.
    pub(crate) timeout_ms: i32,
    /// 0 for a new session.
    pub(crate) session: i64,
    pub(crate) password: Vec<u8>,
    /// Whether it sent the flag for read-only servers. Older clients do not know the flag, and must not
    /// receive it.
    pub(crate) knows_read_only: bool,
}

/// A session's password has this many bytes.
pub(crate) const PASSWORD_BYTES: usize = 16;

impl ConnectRequest {
    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, MalformedRequest> {
        let mut reader = Reader(bytes);
        reader.i32()?; // The version of the protocol; there is only one.
        let last_zxid = reader.i64()?;
        let timeout_ms = reader.i32()?;
        let session = reader.i64()?;
        let password = reader.buffer()?.to_vec();
        let knows_read_only = !reader.is_empty();
        Ok(Self {
            last_zxid,
            timeout_ms,
            session,
            password,
            knows_read_only,
        })
    }

    /// The encoded response that accepts this request.
    pub(crate) fn encode_response(
        &self,
        session: i64,
        password: &[u8],
        timeout_ms: i32,
    ) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.i32(0); // Version of the protocol.
        writer.i32(timeout_ms);
        writer.i64(session);
        writer.buffer(password);
        if self.knows_read_only {
            writer.bool(false); // Not in read-only mode.
        }
        writer.0
    }
}

/// A request without its header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Request {
    Exists {
        path: String,
        watch: bool,
    },
    GetData {
        path: String,
        watch: bool,
    },
    GetChildren {
        path: String,
        watch: bool,
        /// Whether the reply also has the node's metadata (`getChildren2`).
        stat: bool,
    },
    GetAcl {
        path: String,
    },
    Sync {
        path: String,
    },
    Ping,
    SetWatches(SetWatches),
    AddAuth,
    CloseSession,
    /// Makes a node at this path.
    Create {
        path: String,
    },
    /// Any other write.
    Write,
    /// Not part of ZooKeeper 3.4.
    Unknown,
}

/// The watches of a reconnecting client, and the last zxid it has seen.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct SetWatches {
    pub(crate) zxid: i64,
    pub(crate) data: Vec<String>,
    pub(crate) exist: Vec<String>,
    pub(crate) child: Vec<String>,
}

impl Request {
    /// Decodes a request and its xid, the id that its reply must carry.
    pub(crate) fn decode(bytes: &[u8]) -> Result<(i32, Self), MalformedRequest> {
        let mut reader = Reader(bytes);
        let xid = reader.i32()?;
        let request = match reader.i32()? {
            opcode::CREATE | opcode::CREATE2 | opcode::CREATE_CONTAINER | opcode::CREATE_TTL => {
                Self::Create {
                    path: reader.string()?,
                }
            }
            opcode::DELETE
            | opcode::SET_DATA
            | opcode::SET_ACL
            | opcode::CHECK
            | opcode::MULTI
            | opcode::RECONFIG => Self::Write,
            opcode::EXISTS => Self::Exists {
                path: reader.string()?,
                watch: reader.bool()?,
            },
            opcode::GET_DATA => Self::GetData {
                path: reader.string()?,
                watch: reader.bool()?,
            },
            opcode::GET_ACL => Self::GetAcl {
                path: reader.string()?,
            },
            kind @ (opcode::GET_CHILDREN | opcode::GET_CHILDREN2) => Self::GetChildren {
                path: reader.string()?,
                watch: reader.bool()?,
                stat: kind == opcode::GET_CHILDREN2,
            },
            opcode::SYNC => Self::Sync {
                path: reader.string()?,
            },
            opcode::PING => Self::Ping,
            opcode::AUTH => Self::AddAuth,
            opcode::SET_WATCHES => Self::SetWatches(SetWatches {
                zxid: reader.i64()?,
                data: reader.strings()?,
                exist: reader.strings()?,
                child: reader.strings()?,
            }),
            opcode::CLOSE_SESSION => Self::CloseSession,
            _ => Self::Unknown,
        };
        Ok((xid, request))
    }
}

/// The error code of a reply; all are known to ZooKeeper 3.4.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ErrorCode {
    Unimplemented = -6,
    BadArguments = -8,
    NoNode = -101,
    NoAuth = -102,
    NodeExists = -110,
}

/// Metadata of a node.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Stat {
    pub(crate) created_zxid: i64,
    pub(crate) created_ms: i64,
    pub(crate) children_version: i32,
    /// The session that owns an ephemeral node; 0 for a persistent one.
    pub(crate) owner: i64,
    pub(crate) data_bytes: i32,
    pub(crate) n_children: i32,
    /// The zxid of the last change to the node's children.
    pub(crate) children_zxid: i64,
}

impl Stat {
    fn write(&self, writer: &mut Writer) {
        writer.i64(self.created_zxid);
        writer.i64(self.created_zxid); // Modified: never since.
        writer.i64(self.created_ms);
        writer.i64(self.created_ms);
        writer.i32(0); // Version of the data.
        writer.i32(self.children_version);
        writer.i32(0); // Version of the ACL.
        writer.i64(self.owner);
        writer.i32(self.data_bytes);
        writer.i32(self.n_children);
        writer.i64(self.children_zxid);
    }
}

/// The body of a reply, after its header.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReplyBody {
    Empty,
    Stat(Stat),
    Data(bytes::Bytes, Stat),
    Children(Vec<String>, Option<Stat>),
    /// An ACL that grants read access to all clients.
    Acl(Stat),
    Path(String),
}

/// A reply, encoded.
pub(crate) fn reply(xid: i32, zxid: i64, body: Result<ReplyBody, ErrorCode>) -> Vec<u8> {
    let mut writer = Writer::default();
    writer.i32(xid);
    writer.i64(zxid);
    writer.i32(body.as_ref().map_or_else(|code| *code as i32, |_| 0));
    match body {
        Ok(ReplyBody::Empty) | Err(_) => {}
        Ok(ReplyBody::Stat(stat)) => stat.write(&mut writer),
        Ok(ReplyBody::Data(data, stat)) => {
            writer.buffer(&data);
            stat.write(&mut writer);
        }
        Ok(ReplyBody::Children(names, stat)) => {
            writer.strings(&names);
            if let Some(stat) = stat {
                stat.write(&mut writer);
            }
        }
        Ok(ReplyBody::Acl(stat)) => {
            const READ: i32 = 1;
            writer.i32(1); // Number of ACL entries.
            writer.i32(READ);
            writer.string("world");
            writer.string("anyone");
            stat.write(&mut writer);
        }
        Ok(ReplyBody::Path(path)) => writer.string(&path),
    }
    writer.0
}

/// The type of a watch event.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum EventType {
    Created = 1,
    Deleted = 2,
    DataChanged = 3,
    ChildrenChanged = 4,
}

/// The message that a watch fired, encoded.
pub(crate) fn event(event_type: EventType, path: &str) -> Vec<u8> {
    const CONNECTED: i32 = 3;
    let mut writer = Writer::default();
    writer.i32(-1); // The xid of all events.
    writer.i64(-1); // No zxid.
    writer.i32(0); // No error.
    writer.i32(event_type as i32);
    writer.i32(CONNECTED);
    writer.string(path);
    writer.0
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn connect(read_only: &[u8]) -> Vec<u8> {
        let mut writer = Writer::default();
        writer.i32(0);
        writer.i64(9);
        writer.i32(10_000);
        writer.i64(77);
        writer.buffer(&[5; PASSWORD_BYTES]);
        writer.0.extend_from_slice(read_only);
        writer.0
    }

    #[test]
    fn the_read_only_flag_is_sent_only_to_clients_that_sent_it() {
        let old = ConnectRequest::decode(&connect(&[])).expect("whole");
        let new = ConnectRequest::decode(&connect(&[1])).expect("whole");
        assert_eq!(
            (old.last_zxid, old.timeout_ms, old.session),
            (9, 10_000, 77)
        );
        let old = old.encode_response(77, &[5; 16], 4);
        let new = new.encode_response(77, &[5; 16], 4);
        assert_eq!(old.len(), 36);
        assert_eq!(new.len(), 37);
        assert_eq!(new[36], 0);
        assert_eq!(new[..36], old);
    }

    #[test]
    fn a_request_that_ends_early_is_malformed() {
        let mut writer = Writer::default();
        writer.i32(3);
        writer.i32(12);
        writer.string("/mesos");
        writer.bool(true);
        let expected = Request::GetChildren {
            path: "/mesos".into(),
            watch: true,
            stat: true,
        };
        assert_eq!(Request::decode(&writer.0), Ok((3, expected)));
        for end in 0..writer.0.len() {
            assert_eq!(Request::decode(&writer.0[..end]), Err(MalformedRequest));
        }
    }

    proptest! {
        #[test]
        fn no_bytes_make_the_decoders_panic(bytes in prop::collection::vec(any::<u8>(), 0..80)) {
            let _ = ConnectRequest::decode(&bytes);
            let _ = Request::decode(&bytes);
        }
    }
}
