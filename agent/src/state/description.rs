//! The `AgentInfo` that the agent registers with: resources, attributes, domain and address, from flags or detected.
//!
//! Resources are detected once and stored: a kernel that counts its memory a little differently after an update must
//! not make the agent look like another one.

use std::io;
use std::net::{IpAddr, SocketAddr};
use std::path::{Path, PathBuf};

use regency_resources::{Resources, parse, role};
use regency_runtime::text;
use regency_wire::flags::InvalidFlag;
use regency_wire::resources::{ResourceFormat, attributes_to_wire, to_wire};
use regency_wire::v1;

use super::hostname;
use crate::flags::AgentFlags;
use crate::os::{cgroup, files};
use crate::store::work_dir::HostFactFiles;

/// Kept back from the machine's memory, in megabytes, when it has at least twice that (Mesos).
const MEM_RESERVE_MB: u64 = 1024;
/// Kept back from the disk, in megabytes, when it has at least twice that (Mesos).
const DISK_RESERVE_MB: u64 = 5 * 1024;
/// The default range of offered ports (Mesos).
const PORTS: &str = "[31000-32000]";
/// Resources that every agent has, given or detected.
const DETECTED_RESOURCE_NAMES: [&str; 4] = ["cpus", "mem", "disk", "ports"];

const BYTES_PER_MB: u64 = 1024 * 1024;

/// The reason that the description cannot be built.
#[derive(Debug, thiserror::Error)]
pub(crate) enum DescriptionError {
    /// `--resources` cannot be read.
    #[error("--resources '{text}' cannot be read")]
    Resources {
        /// The flag's value.
        text: String,
        /// The parse error.
        source: parse::Error,
    },
    /// `--resources` in JSON, or `--domain`, cannot be used.
    #[error("{flag} '{text}' cannot be used: {reason}")]
    Json {
        /// The flag.
        flag: &'static str,
        /// Its value.
        text: String,
        /// The reason that the value is invalid.
        reason: InvalidFlag,
    },
    /// A flag names a file that cannot be read.
    #[error("cannot read the file that {flag} '{text}' names")]
    File {
        /// The flag.
        flag: &'static str,
        /// Its value.
        text: String,
        /// The I/O error.
        source: io::Error,
    },
    /// `--attributes` cannot be read.
    #[error("--attributes '{text}' cannot be read")]
    Attributes {
        /// The flag's value.
        text: String,
        /// The parse error.
        source: parse::Error,
    },
    /// The stored facts about the host cannot be used.
    #[error("cannot use what is remembered of this machine in {}", path.display())]
    Remembered {
        /// The file.
        path: PathBuf,
        /// The I/O error.
        source: io::Error,
    },
    /// The machine does not tell the amount of this resource.
    #[error("cannot detect '{0}' of this machine; give cpus, mem, disk and ports in --resources")]
    Undetected(&'static str),
    /// `--ip` is a wildcard address, and no address to advertise is given.
    #[error("--ip {0} is no address others can use; name one with --advertise-ip")]
    NoAddress(IpAddr),
}

/// The agent's info, address and resources.
#[derive(Debug, Clone)]
pub(crate) struct AgentDescription {
    /// Sent to the masters; without an id.
    pub(crate) info: v1::AgentInfo,
    /// The advertised address of the agent's HTTP port.
    pub(crate) address: SocketAddr,
    /// All its resources.
    pub(crate) resources: Resources,
}

impl AgentDescription {
    /// Builds the description from the flags, the host, and the facts stored about the host.
    ///
    /// # Errors
    /// When a flag is wrong, or the file cannot be used.
    pub(crate) fn new(
        flags: &AgentFlags,
        listen_address: SocketAddr,
        work_dir: &Path,
        stored: &HostFactFiles,
    ) -> Result<Self, DescriptionError> {
        let ip = flags.advertise_ip.unwrap_or(listen_address.ip());
        if ip.is_unspecified() {
            return Err(DescriptionError::NoAddress(ip));
        }
        let address = SocketAddr::new(ip, flags.advertise_port.unwrap_or(listen_address.port()));
        let resources = resources(flags, work_dir, &stored.resources)?;
        let hostname = match text::non_blank(flags.hostname.as_deref()) {
            Some(name) => name.to_owned(),
            None => hostname::find(ip, &stored.hostname, stored.is_new_work_dir)
                .map_err(remembered_error(&stored.hostname))?,
        };
        let text = flag_text("--attributes", &flags.attributes)?;
        let attributes = parse::attributes(&text)
            .map_err(|source| DescriptionError::Attributes { text, source })?;
        let info = v1::AgentInfo {
            hostname,
            port: Some(i32::from(address.port())),
            resources: to_wire(&resources, ResourceFormat::PostReservationRefinement, None),
            attributes: attributes_to_wire(&attributes),
            id: None,
            domain: text::non_blank(flags.domain.as_deref())
                .map(domain)
                .transpose()?,
            checkpoint: Some(true),
        };
        Ok(Self {
            info,
            address,
            resources,
        })
    }
}

fn resources(
    flags: &AgentFlags,
    work_dir: &Path,
    stored: &Path,
) -> Result<Resources, DescriptionError> {
    let text = flags.resources.as_deref().unwrap_or_default();
    let default_role = text::non_blank(Some(&flags.default_role)).unwrap_or(role::DEFAULT);
    let text = flag_text("--resources", text)?;
    let mut entries = if regency_wire::flags::is_json(&text) {
        regency_wire::flags::resources(&text, default_role).map_err(|reason| {
            DescriptionError::Json {
                flag: "--resources",
                text: text.clone(),
                reason,
            }
        })?
    } else {
        parse::entries(&text, default_role)
            .map_err(|source| DescriptionError::Resources { text, source })?
    };
    // A resource that the flag sets to zero is not detected either.
    let explicit_names: Vec<String> = entries.iter().map(|(key, _)| key.name.clone()).collect();
    let is_explicit = |name: &str| explicit_names.iter().any(|explicit| explicit == name);
    if !DETECTED_RESOURCE_NAMES.into_iter().all(is_explicit) {
        let detected = stored_or_detected_resources(work_dir, stored)?;
        let detected_entries = parse::entries(&detected, default_role).map_err(|source| {
            DescriptionError::Resources {
                text: detected.clone(),
                source,
            }
        })?;
        entries.extend(
            detected_entries
                .into_iter()
                .filter(|(key, _)| !explicit_names.contains(&key.name)),
        );
    }
    Ok(entries.into_iter().collect())
}

/// The value of a flag, or what is in the file that it names.
fn flag_text(flag: &'static str, value: &str) -> Result<String, DescriptionError> {
    text::value_or_file(value).map_err(|source| DescriptionError::File {
        flag,
        text: value.to_owned(),
        source,
    })
}

fn domain(value: &str) -> Result<v1::DomainInfo, DescriptionError> {
    let text = flag_text("--domain", value)?;
    regency_wire::flags::domain(&text).map_err(|reason| DescriptionError::Json {
        flag: "--domain",
        text,
        reason,
    })
}

fn remembered_error(path: &Path) -> impl Fn(io::Error) -> DescriptionError {
    let path = path.to_owned();
    move |source| DescriptionError::Remembered {
        path: path.clone(),
        source,
    }
}

fn stored_or_detected_resources(
    work_dir: &Path,
    stored: &Path,
) -> Result<String, DescriptionError> {
    let io_error = remembered_error(stored);
    if let Some(text) = files::read_if_exists(stored).map_err(&io_error)? {
        if parse::entries(&text, role::DEFAULT).is_ok_and(|entries| !entries.is_empty()) {
            return Ok(text);
        }
        tracing::warn!(file = %stored.display(), "remembered resources are damaged; detecting them again");
    }
    let text = detect_resources(work_dir)?;
    files::write_durably(stored, text.as_bytes()).map_err(io_error)?;
    Ok(text)
}

/// Returns the host's total memory; 0 when it is unknown.
pub(crate) fn memory_bytes() -> u64 {
    let system = sysinfo::System::new_with_specifics(
        sysinfo::RefreshKind::nothing()
            .with_memory(sysinfo::MemoryRefreshKind::nothing().with_ram()),
    );
    system.map_or(0, |system| system.total_memory())
}

/// Detects the host's resources within the limits of the agent's own cgroups, in the format of `--resources`.
fn detect_resources(work_dir: &Path) -> Result<String, DescriptionError> {
    let detected = |name, amount: Option<u64>| {
        amount
            .filter(|it| *it > 0)
            .ok_or(DescriptionError::Undetected(name))
    };
    let cpus = std::thread::available_parallelism().ok();
    let cpus = detected("cpus", cpus.map(|n| n.get() as u64))?;
    let memory_bytes = memory_bytes().min(cgroup::own_memory_limit().unwrap_or(u64::MAX));
    let mem = offered(
        detected("mem", Some(memory_bytes / BYTES_PER_MB))?,
        MEM_RESERVE_MB,
    );
    let disk = offered(detected("disk", disk_mb(work_dir))?, DISK_RESERVE_MB);
    Ok(format!("cpus:{cpus};mem:{mem};disk:{disk};ports:{PORTS}"))
}

/// The amount to offer: all but `reserve`, or half on a small host.
fn offered(total: u64, reserve: u64) -> u64 {
    if total >= 2 * reserve {
        total - reserve
    } else {
        total / 2
    }
}

/// Size of the file system that holds `path`.
fn disk_mb(path: &Path) -> Option<u64> {
    let stat = nix::sys::statvfs::statvfs(path).ok()?;
    let bytes = stat.blocks().saturating_mul(stat.fragment_size());
    Some(bytes / BYTES_PER_MB)
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use regency_resources::Milli;

    use super::*;

    #[derive(Debug, Parser)]
    struct Program {
        #[command(flatten)]
        agent: AgentFlags,
    }

    fn describe(folder: &Path, args: &[&str]) -> Result<AgentDescription, DescriptionError> {
        let args = ["agent", "--master", "a", "--work-dir", "/w"]
            .iter()
            .chain(args);
        let flags = Program::try_parse_from(args).expect("good flags").agent;
        let listen_address = SocketAddr::from(([127, 0, 0, 1], 5051));
        let stored = HostFactFiles {
            resources: folder.join("resources"),
            hostname: folder.join("hostname"),
            isolation: folder.join("isolation"),
            is_new_work_dir: true,
        };
        AgentDescription::new(&flags, listen_address, folder, &stored)
    }

    #[test]
    fn what_is_not_given_is_detected_and_remembered() {
        let folder = tempfile::tempdir().expect("a folder");
        let first = describe(folder.path(), &[]).expect("a description");
        assert!(first.resources.scalar("cpus") > Milli(0));
        assert!(first.resources.scalar("mem") > Milli(0));
        let stored = folder.path().join("resources");
        std::fs::write(&stored, "cpus:3;mem:99;disk:7;ports:[1-2]").expect("a writable disk");
        let second = describe(folder.path(), &["--resources", "mem:5;gpus:2"]).expect("one");
        assert_eq!(second.resources.scalar("cpus"), Milli(3_000));
        assert_eq!(second.resources.scalar("mem"), Milli(5_000));
        assert_eq!(second.resources.scalar("gpus"), Milli(2_000));
    }

    #[test]
    fn a_file_is_read_however_it_was_saved() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("given");
        let value = format!("file://{}", file.display());
        let utf16: Vec<u8> = "\u{feff}rack:r1;zone:a\r\n"
            .encode_utf16()
            .flat_map(u16::to_le_bytes)
            .collect();
        for text in [&b"\xef\xbb\xbfrack:r1\r\nzone:a\r\n"[..], &utf16] {
            std::fs::write(&file, text).expect("a writable disk");
            let own = describe(folder.path(), &["--attributes", &value]).expect("a description");
            let names: Vec<&str> = own
                .info
                .attributes
                .iter()
                .map(|a| a.name.as_str())
                .collect();
            assert_eq!(names, ["rack", "zone"]);
        }
    }

    #[test]
    fn a_flag_with_nothing_in_it_is_not_given() {
        let folder = tempfile::tempdir().expect("a folder");
        let plain = describe(folder.path(), &[]).expect("a description");
        let empty = [
            "--hostname=",
            "--domain= ",
            "--attributes=",
            "--resources=",
            "--default-role=",
        ];
        let own = describe(folder.path(), &empty).expect("a description");
        assert_eq!(own.info, plain.info);
    }

    #[test]
    fn zero_is_given_and_is_not_detected() {
        let folder = tempfile::tempdir().expect("a folder");
        let own = describe(
            folder.path(),
            &["--resources", "cpus:0;mem:1;disk:1;ports:[1-1]"],
        );
        assert_eq!(
            own.expect("a description").resources.scalar("cpus"),
            Milli(0)
        );
        assert!(!folder.path().join("resources").exists());
    }

    #[test]
    fn what_is_wrong_is_named() {
        let folder = tempfile::tempdir().expect("a folder");
        for (args, part) in [
            (["--resources", "cpus"], "--resources 'cpus'"),
            (["--attributes", ":x"], "--attributes ':x'"),
            (["--resources", "[1]"], "--resources '[1]'"),
            (
                ["--resources", "file:///no/such"],
                "--resources 'file:///no/such'",
            ),
            (["--domain", "eu"], "--domain 'eu'"),
            (["--advertise-ip", "0.0.0.0"], "--advertise-ip"),
        ] {
            let error = describe(folder.path(), &args).expect_err(part).to_string();
            assert!(error.contains(part), "{error}");
        }
    }

    #[test]
    fn json_files_and_domains_are_read() {
        let folder = tempfile::tempdir().expect("a folder");
        let file = folder.path().join("given.json");
        let json = r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":3}},
            {"name":"mem","type":"SCALAR","scalar":{"value":7},"role":"eng"}]"#;
        std::fs::write(&file, json).expect("a writable disk");
        let url = format!("file://{}", file.display());
        let domain = r#"{"fault_domain":{"region":{"name":"eu"},"zone":{"name":"a"}}}"#;
        let args = [
            "--resources",
            &url,
            "--default-role",
            "ops",
            "--domain",
            domain,
        ];
        let own = describe(folder.path(), &args).expect("a description");
        let text = own.resources.to_string();
        assert!(
            text.contains("cpus(ops):3") && text.contains("mem(eng):7"),
            "{text}"
        );
        // What was not given is detected.
        assert!(text.contains("disk(ops):"), "{text}");
        let domain = own.info.domain.expect("a domain");
        assert_eq!(regency_wire::flags::region(&domain), Some("eu"));
    }

    #[test]
    fn a_disk_without_a_size_is_not_invented() {
        let error = detect_resources(Path::new("/proc")).expect_err("it has no blocks");
        assert!(
            matches!(error, DescriptionError::Undetected("disk")),
            "{error}"
        );
    }

    #[test]
    fn small_machines_keep_half() {
        assert_eq!(offered(2047, 1024), 1023);
        assert_eq!(offered(2048, 1024), 1024);
        assert_eq!(offered(16_384, 1024), 15_360);
    }
}
