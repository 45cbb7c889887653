//! The obstacles to moving instances off an agent, which services find and the scaler of agent groups reports.

/// The reason why an instance cannot move to another agent now without harm.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum MoveObstacle {
    /// Its app is not in a steady state.
    #[error("app {app} is changing, or lacks serving instances")]
    Unsteady {
        /// The id of the app.
        app: String,
    },
    /// It would have to stop before its replacement starts.
    #[error("app {app} allows no additional instance, so moving it would interrupt it")]
    NoOverlap {
        /// The id of the app.
        app: String,
    },
    /// It is the last one at its value of a GROUP_BY, such as its rack.
    #[error("app {app} would be spread over fewer values of {constraint}")]
    ReducedSpread {
        /// The id of the app.
        app: String,
        /// The constraint, as text.
        constraint: String,
    },
}
