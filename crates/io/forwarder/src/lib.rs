//! Stable ports and VIPs on one machine.
