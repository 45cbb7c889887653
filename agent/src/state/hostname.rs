//! The default hostname in offers, used without `--hostname`.
//!
//! It is looked up once per address and stored: constraints and maintenance schedules name hosts, and under another
//! name an agent could come back from a machine that is marked as down.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::Path;

use nix::libc::NI_NUMERICSERV;

use crate::os::files;

/// Returns the hostname that `stored_file` has for `ip`, or else finds and stores one.
///
/// A new agent looks its address up, as in Mesos. An agent that has run on this work directory before takes the
/// kernel's hostname instead, so that a lookup does not rename it.
///
/// # Errors
/// When the file cannot be used.
pub(crate) fn find(ip: IpAddr, stored_file: &Path, is_new_work_dir: bool) -> io::Result<String> {
    if ip.is_loopback() {
        return Ok("localhost".to_owned());
    }
    let text = files::read_if_exists(stored_file)?.unwrap_or_default();
    let entry = text.trim_end().split_once(' ');
    if let Some((_, name)) = entry.filter(|(stored_ip, _)| *stored_ip == ip.to_string()) {
        return Ok(name.to_owned());
    }
    let name = if is_new_work_dir {
        resolve(ip)
    } else {
        kernel_hostname(ip)
    };
    files::write_durably(stored_file, format!("{ip} {name}\n").as_bytes())?;
    Ok(name)
}

/// Looks up the name of `ip`; without a name, the address itself.
fn resolve(ip: IpAddr) -> String {
    match dns_lookup::getnameinfo(&SocketAddr::new(ip, 0), NI_NUMERICSERV) {
        Ok((name, _)) => name,
        Err(error) => {
            let error = io::Error::from(error);
            let name = kernel_hostname(ip);
            tracing::warn!(
                %ip,
                %error,
                name,
                "cannot resolve the host name of this machine; using its own name from now on, unless \
                 --hostname gives another"
            );
            name
        }
    }
}

/// Returns the host's own hostname.
fn kernel_hostname(ip: IpAddr) -> String {
    let hostname = nix::unistd::gethostname()
        .ok()
        .and_then(|name| name.into_string().ok());
    hostname
        .filter(|name| !name.is_empty())
        .unwrap_or_else(|| ip.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_is_found_once_for_an_address() {
        let folder = tempfile::tempdir().expect("a folder");
        let stored_file = folder.path().join("hostname");
        let find = |ip: &str| find(ip.parse().expect("an address"), &stored_file, false);
        assert_eq!(find("127.0.0.1").expect("a name"), "localhost");
        assert!(!stored_file.exists());
        std::fs::write(&stored_file, "192.0.2.1 a7.example\n").expect("a writable disk");
        assert_eq!(find("192.0.2.1").expect("a name"), "a7.example");
        let hostname = kernel_hostname(IpAddr::from([192, 0, 2, 2]));
        assert_eq!(find("192.0.2.2").expect("a name"), hostname);
        let text = std::fs::read_to_string(&stored_file).expect("a file");
        assert_eq!(text, format!("192.0.2.2 {hostname}\n"));
    }

    #[test]
    fn an_address_is_resolved_as_the_machine_does() {
        // In /etc/hosts of every machine.
        let name = resolve(IpAddr::from([127, 0, 0, 1]));
        assert!(name.starts_with("localhost"), "{name}");
    }
}
