//! Stored protobuf form of the command that joins scheduler calls and document writes.

use regency_state::{Transaction, Withdrawal};
use regency_stored_field::{Stored, StoredError, load_all, required, store_all};
use regency_types::{DurationMs, TaskKey};

use crate::proto;

impl Stored<proto::Transaction> for Transaction {
    fn store(&self) -> proto::Transaction {
        proto::Transaction {
            writes: store_all(&self.writes),
            accepts: store_all(&self.accepts),
            kills: store_all(&self.kills),
            withdrawals: store_all(&self.withdrawals),
            acknowledgements: store_all(&self.acknowledgements),
            claims: store_all(&self.claims),
        }
    }

    fn load(message: proto::Transaction) -> Result<Self, StoredError> {
        Ok(Self {
            writes: load_all(message.writes)?,
            accepts: load_all(message.accepts)?,
            kills: load_all(message.kills)?,
            withdrawals: load_all(message.withdrawals)?,
            acknowledgements: load_all(message.acknowledgements)?,
            claims: load_all(message.claims)?,
        })
    }
}

impl Stored<proto::Withdrawal> for Withdrawal {
    fn store(&self) -> proto::Withdrawal {
        proto::Withdrawal {
            task: Some(self.task.store()),
            delay_ms: self.delay.0,
        }
    }

    fn load(message: proto::Withdrawal) -> Result<Self, StoredError> {
        Ok(Self {
            task: TaskKey::load(required(message.task, "Withdrawal.task")?)?,
            delay: DurationMs(message.delay_ms),
        })
    }
}
