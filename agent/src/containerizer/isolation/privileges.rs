//! Enforcement of `--allowed-capabilities` for tasks that do not run as root.

use regency_wire::v1::capability_info::Capability;

use crate::flags::AllowedCapabilities;
use crate::os::capabilities::{CAPABILITY_OFFSET, bit};
use crate::shim::protocol::confinement::Confinement;

/// Checks and restricts the confinement of a command that does not run as root.
///
/// # Errors
/// The first capability that it may not have.
pub(crate) fn restrict_capabilities(
    allowlist: AllowedCapabilities,
    confinement: &mut Confinement,
) -> anyhow::Result<()> {
    let effective = confinement.capabilities.and_then(|sets| sets.effective);
    let forbidden_mask = effective.unwrap_or(0) & !allowlist.0;
    if forbidden_mask != 0 {
        let first =
            Capability::try_from(forbidden_mask.trailing_zeros().cast_signed() + CAPABILITY_OFFSET);
        return Err(anyhow::anyhow!(
            "'linux_info' asks for the capability {}, which --allowed-capabilities of this agent does not give to \
                 other users than root",
            first.unwrap_or_default().as_str_name()
        ));
    }
    // Raising a hard limit takes this capability, see setrlimit(2). If it is not allowed, the limits are set
    // after the switch from root to the task's user, so that the kernel refuses to raise them.
    let may_raise = bit(Capability::SysResource).is_some_and(|bit| allowlist.0 & bit != 0);
    confinement.sets_rlimits_as_user = !may_raise && !confinement.rlimits.is_empty();
    Ok(())
}
