//! When a leader is replaced: at once if its connections break, or after its silence.

mod evidence;
mod fast;
mod lock;
mod pre_vote;
mod timer;

pub(crate) use self::evidence::Evidence;
pub(crate) use self::fast::FastElection;
pub(crate) use self::timer::ElectionTimer;
