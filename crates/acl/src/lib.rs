//! Access control lists in the format of Mesos, and their decisions.
