//! Stored protobuf form of the command that moves the state to a new cluster id, and of the record of former ids.

use regency_state::ChangeCluster;
use regency_state::model::Ancestor;
use regency_stored_field::{Stored, StoredError, load_u128, store_u128};
use regency_types::{ClusterId, WallTime};

use crate::proto;

impl Stored<proto::ChangeCluster> for ChangeCluster {
    fn store(&self) -> proto::ChangeCluster {
        proto::ChangeCluster {
            from: store_u128(self.from.0),
            to: store_u128(self.to.0),
            index: self.index,
        }
    }

    fn load(message: proto::ChangeCluster) -> Result<Self, StoredError> {
        Ok(Self {
            from: ClusterId(load_u128(&message.from, "ChangeCluster.from")?),
            to: ClusterId(load_u128(&message.to, "ChangeCluster.to")?),
            index: message.index,
        })
    }
}

impl Stored<proto::Ancestor> for Ancestor {
    fn store(&self) -> proto::Ancestor {
        proto::Ancestor {
            cluster: store_u128(self.cluster.0),
            index: self.index,
            wall_ms: self.wall.0,
            n_frameworks: self.n_frameworks,
            allows_holds: self.allows_holds,
        }
    }

    fn load(message: proto::Ancestor) -> Result<Self, StoredError> {
        Ok(Self {
            cluster: ClusterId(load_u128(&message.cluster, "Ancestor.cluster")?),
            index: message.index,
            wall: WallTime(message.wall_ms),
            n_frameworks: message.n_frameworks,
            allows_holds: message.allows_holds,
        })
    }
}
