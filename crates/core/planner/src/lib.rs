//! The planner: the one place that decides where the instances of apps and the tasks of jobs get room. No I/O.
//!
//! # Terms
//!
//! | term | meaning |
//! |---|---|
//! | engine | the built-in framework of apps, or that of jobs. All others are *outside* frameworks |
//! | pool | a top-level role, with its guarantee, limits and priority |
//! | instance, attempt | one task of an app, and one task of a run of a job |
//! | [`Shape`] | what one task needs of an agent: resources, ports, volumes and constraints |
//! | [`Demand`] | the tasks of one shape that an app or a run lacks; its [`Owner`] is that app or run |
//! | [`Lane`] | demands that differ only in their time of submission |
//! | room | the resources that no task uses. It is there *now*, *soon* (when offers have returned and kills have taken effect), or *after jobs* |
//! | claim | room on named agents that the state keeps for one owner. An *assured* one is there soon, a *waiting* one after jobs |
//! | kept room | the assured claim of an app whose instance restarts |
//! | victim | a preemptible attempt whose end makes room |
//! | [`Cause`] | the reason why a demand gets no room |
//!
//! # One pass
//!
//! [`Planner::plan`] first serves restarting instances from their kept room, and the apps that run one instance on
//! every agent. Then the allocator, which shares the cluster between roles, says whose turn it is. In its turn, an
//! outside framework is offered an agent. For a role with demands, the planner takes the first demand of its pool, and
//! does the first of these that is possible:
//!
//! 1. **Launch**: one task has room now. Exactly that is offered to its engine.
//! 2. **Claim** or **wait for offers**: it has room soon. It gets an assured claim, or waits for offers to return.
//! 3. **Preempt**: it has room once victims have ended. Their kills and its assured claim are one transaction.
//! 4. **Wait for jobs to end**: the first demand of a pool gets a waiting claim, so that later ones cannot starve it.
//!
//! # Example
//!
//! Two agents have four cpus each. Pool `ml` is guaranteed four cpus and lends them. The preemptible run `render` of
//! pool `batch` runs three tasks of one cpu on the first agent and four on the second. The app `web` of `batch` then
//! lacks an instance of one cpu, and the run `train` of `ml` a task of four.
//!
//! `ml` is below its guarantee, so it has the first turn. `train` has no room now or soon. It stays within its
//! guarantee, so it may preempt. If the tasks on the first agent are the youngest, those three are the victims, and
//! `train` gets an assured claim on that agent. In the turn of `batch`, `web` goes before `render`, because instances
//! go before runs. The free cpu is claimed, so it preempts one task on the second agent. `render` waits, and preempts
//! nobody. When the victims have ended, a later pass offers both claims, and the engines launch on those offers.
//!
//! # Reading order
//!
//! | module | job |
//! |---|---|
//! | `owner`, `shape`, `demand` | the input |
//! | `cluster` | the model of agents, pools, attempts and claims |
//! | `ranking`, `room_rules`, `remaining_quota`, `placement` | where tasks fit on the model |
//! | `preemption`, `loans` | which attempts lose their room, and what may be lent |
//! | `pass` | one pass, with the four steps above |
//! | `planner`, `assignments` | the leader's memory between passes, and what the engines read of it |
//! | `diagnosis`, `cause`, `trial` | the same model, for status, `plan` and the scaler |
//!
//! Claims and kills are in the replicated state. A new leader finds them there, and so preempts nobody twice.

mod assignments;
mod cause;
mod cluster;
mod demand;
mod diagnosis;
mod loans;
mod owner;
mod pass;
mod placement;
mod planner;
mod preemption;
mod ranking;
mod remaining_quota;
mod room_rules;
mod shape;
mod trial;

pub use assignments::{Assignments, OwnedOffers, StopPermission};
pub use cause::{Cause, Diagnosis, Rival, WaitingApp};
pub use cluster::{ActiveRun, Cluster, LeaderKnowledge, Node, NodeKind, PoolName};
pub use demand::{
    AppDemands, BidStatus, Bidder, Demand, EffectiveBid, Lane, NewAgentDemand, RestartNeeds,
    RunDemands, VolumeDemand,
};
pub use loans::{Loans, PREEMPTIBLE_LABEL, pools_wanted_by_frameworks, reclaimable};
pub use owner::Owner;
pub use pass::{Award, Plan};
pub use planner::{Inputs, Planner};
pub use preemption::Preemption;
pub use ranking::FailedAgents;
pub use shape::{AgentSlot, Fit, IdleVolume, Shape, VolumeChoice, VolumeNeeds};
pub use trial::{Obstacle, PendingTasks, Preemptor, Trial};

#[cfg(test)]
mod fixture;
