//! The session of one ZooKeeper client: replies to its requests and events of its watches, without I/O.
//!
//! The masters serve a read-only imitation of ZooKeeper, in which clients find the leader. Its nodes, below the *base*
//! path, are derived from a *view*: the leader of one term. In the protocol, `xid` pairs a reply with its request, and
//! `zxid` is the version of the data.

use crate::protocol::{ConnectRequest, ErrorCode, ReplyBody, Request, event, reply};
use crate::tree::{BasePath, LeaderView, Node};
use crate::watches::{TooManyWatches, WatchEvent, Watches};

/// Longest path that is processed, in bytes. A watch keeps its path, so this limits the memory per client.
const PATH_MAX: usize = 4096;

/// One client's connection.
#[derive(Debug)]
pub(crate) struct Session {
    base: BasePath,
    /// The leader view that the client may have seen.
    client_view: LeaderView,
    watches: Watches,
}

impl Session {
    pub(crate) fn new(base: BasePath, client_view: LeaderView, watches_max: usize) -> Self {
        Self {
            base,
            client_view,
            watches: Watches::new(watches_max),
        }
    }

    /// Changes to a newer view, and returns its events, which must be sent before any reply that shows the
    /// view.
    pub(crate) fn advance_to(&mut self, view: &LeaderView) -> Vec<Vec<u8>> {
        // A view counts as new only if its term is later.
        if view.term <= self.client_view.term {
            return Vec::new();
        }
        let events = self
            .watches
            .fire_for_new_leader(&self.base, &self.client_view, view);
        self.client_view = view.clone();
        encode_events(&events)
    }

    /// The reply frames to a request.
    ///
    /// # Errors
    /// When it would set too many watches, or one that takes too much room.
    pub(crate) fn answer(
        &mut self,
        xid: i32,
        request: &Request,
    ) -> Result<Vec<Vec<u8>>, TooManyWatches> {
        let mut frames = Vec::new();
        let body = match request {
            Request::Exists { path, watch } => {
                let found = self.node(path);
                // A missing node can be watched, too.
                if *watch && matches!(found, Ok(_) | Err(ErrorCode::NoNode)) {
                    self.watches.watch_data(path)?;
                }
                found.map(|node| ReplyBody::Stat(node.stat))
            }
            Request::GetData { path, watch } => match self.node(path) {
                Ok(node) => {
                    if *watch {
                        self.watches.watch_data(path)?;
                    }
                    Ok(ReplyBody::Data(node.data, node.stat))
                }
                Err(code) => Err(code),
            },
            Request::GetChildren { path, watch, stat } => match self.node(path) {
                Ok(node) => {
                    if *watch {
                        self.watches.watch_children(path)?;
                    }
                    Ok(ReplyBody::Children(
                        node.children,
                        stat.then_some(node.stat),
                    ))
                }
                Err(code) => Err(code),
            },
            Request::GetAcl { path } => self.node(path).map(|node| ReplyBody::Acl(node.stat)),
            Request::Sync { path } => Ok(ReplyBody::Path(path.clone())),
            Request::SetWatches(set) => {
                let paths = set.data.iter().chain(&set.exist).chain(&set.child);
                if paths.into_iter().any(|path| path.len() > PATH_MAX) {
                    return Err(TooManyWatches);
                }
                let events = self.watches.restore(&self.base, &self.client_view, set)?;
                frames = encode_events(&events);
                Ok(ReplyBody::Empty)
            }
            // Authentication makes no difference for reads.
            Request::Ping | Request::AddAuth | Request::CloseSession => Ok(ReplyBody::Empty),
            Request::Create { path } => Err(match self.node(path) {
                Ok(_) => ErrorCode::NodeExists,
                Err(ErrorCode::NoNode) => ErrorCode::NoAuth,
                Err(code) => code,
            }),
            Request::Write => Err(ErrorCode::NoAuth),
            Request::Unknown => Err(ErrorCode::Unimplemented),
        };
        frames.push(reply(xid, self.client_view.zxid(), body));
        Ok(frames)
    }

    fn node(&self, path: &str) -> Result<Node, ErrorCode> {
        let has_trailing_slash = path.len() > 1 && path.ends_with('/');
        if !path.starts_with('/') || has_trailing_slash || path.len() > PATH_MAX {
            return Err(ErrorCode::BadArguments);
        }
        self.base
            .node(&self.client_view, path)
            .ok_or(ErrorCode::NoNode)
    }
}

/// The replies to a client that sends these frames, while the leader changes after each. For fuzzing: there is no
/// socket.
#[must_use]
pub fn replay<'a>(
    base: BasePath,
    mut view: LeaderView,
    frames: impl Iterator<Item = &'a [u8]>,
) -> Vec<Vec<u8>> {
    const WATCHES_MAX: usize = 8;
    let mut session = Session::new(base, view.clone(), WATCHES_MAX);
    let mut replies = Vec::new();
    for frame in frames {
        if let Ok(connect) = ConnectRequest::decode(frame) {
            replies.push(connect.encode_response(
                connect.session,
                &connect.password,
                connect.timeout_ms,
            ));
        }
        if let Ok((xid, request)) = Request::decode(frame) {
            let Ok(frames) = session.answer(xid, &request) else {
                break;
            };
            replies.extend(frames);
        }
        view.term += 1;
        replies.extend(session.advance_to(&view));
    }
    replies
}

fn encode_events(events: &[WatchEvent]) -> Vec<Vec<u8>> {
    events
        .iter()
        .map(|(event_type, path)| event(*event_type, path))
        .collect()
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;
    use crate::protocol::{EventType, SetWatches};

    fn view(term: u64) -> LeaderView {
        LeaderView {
            term,
            elected_ms: 1_000,
            master_info: Bytes::from(format!("{{\"term\":{term}}}")),
        }
    }

    fn session(term: u64) -> Session {
        Session::new("/mesos".parse().expect("a path"), view(term), 4)
    }

    fn name(term: u64) -> String {
        format!("/mesos/json.info_{term:010}")
    }

    fn children(path: &str) -> Request {
        Request::GetChildren {
            path: path.into(),
            watch: true,
            stat: false,
        }
    }

    fn data(path: &str) -> Request {
        Request::GetData {
            path: path.into(),
            watch: true,
        }
    }

    fn exists(path: &str) -> Request {
        Request::Exists {
            path: path.into(),
            watch: true,
        }
    }

    fn code(frame: &[u8]) -> i32 {
        i32::from_be_bytes(frame[12..16].try_into().expect("four bytes"))
    }

    #[test]
    fn a_new_leader_fires_each_watch_once() {
        let mut session = session(3);
        for request in [
            children("/mesos"),
            data(&name(3)),
            children(&name(3)),
            exists(&name(5)),
        ] {
            session.answer(1, &request).expect("room");
        }
        let events = session.advance_to(&view(5));
        let expected = [
            event(EventType::Deleted, &name(3)),
            event(EventType::Created, &name(5)),
            event(EventType::ChildrenChanged, "/mesos"),
        ];
        assert_eq!(events, expected);
        assert!(
            session.advance_to(&view(6)).is_empty(),
            "they fired already"
        );
        let frames = session.answer(9, &children("/mesos")).expect("room");
        let names = ReplyBody::Children(vec!["json.info_0000000006".into()], None);
        assert_eq!(frames, [reply(9, 6, Ok(names))]);
        assert!(session.advance_to(&view(4)).is_empty(), "nothing goes back");
    }

    #[test]
    fn restored_watches_fire_for_changes_since_their_zxid() {
        let set = |zxid| {
            Request::SetWatches(SetWatches {
                zxid,
                data: vec![name(3), name(7), "/mesos".into()],
                exist: vec![name(7), "/mesos/other".into()],
                child: vec!["/mesos".into(), "/".into()],
            })
        };
        let mut session = session(7);
        let frames = session.answer(-8, &set(3)).expect("room");
        let expected = [
            event(EventType::Deleted, &name(3)),
            event(EventType::DataChanged, &name(7)),
            event(EventType::Created, &name(7)),
            event(EventType::ChildrenChanged, "/mesos"),
            reply(-8, 7, Ok(ReplyBody::Empty)),
        ];
        assert_eq!(frames, expected);
        let frames = session.answer(-8, &set(7)).expect("room");
        assert_eq!(frames.len(), 3, "only what is not there, or is");
        assert_eq!(
            session.advance_to(&view(8)),
            [
                event(EventType::Deleted, &name(7)),
                event(EventType::ChildrenChanged, "/mesos"),
            ]
        );
    }

    #[test]
    fn every_write_is_refused_with_a_zookeeper_error_code() {
        let mut session = session(1);
        let create = |path: &str| Request::Create { path: path.into() };
        for (request, expected) in [
            (create("/mesos"), ErrorCode::NodeExists),
            (create("/marathon"), ErrorCode::NoAuth),
            (create("marathon"), ErrorCode::BadArguments),
            (Request::Write, ErrorCode::NoAuth),
            (Request::Unknown, ErrorCode::Unimplemented),
            (exists("/marathon"), ErrorCode::NoNode),
        ] {
            let frames = session.answer(2, &request).expect("room");
            assert_eq!(code(&frames[0]), expected as i32, "{request:?}");
        }
    }

    #[test]
    fn watches_are_bounded() {
        let mut session = session(1);
        for i in 0..4 {
            session.answer(1, &exists(&format!("/{i}"))).expect("room");
        }
        session.answer(1, &exists("/3")).expect("it is there");
        assert_eq!(session.answer(1, &exists("/4")), Err(TooManyWatches));
    }

    #[test]
    fn overlong_paths_cannot_be_watched() {
        let mut session = session(1);
        let long = format!("/{}", "x".repeat(PATH_MAX));
        let frames = session.answer(1, &exists(&long)).expect("no watch is set");
        assert_eq!(code(&frames[0]), ErrorCode::BadArguments as i32);
        assert_eq!(session.watches, Watches::new(4));
        let set = SetWatches {
            exist: vec![long],
            ..SetWatches::default()
        };
        assert_eq!(
            session.answer(1, &Request::SetWatches(set)),
            Err(TooManyWatches)
        );
    }
}
