//! The effective values of all flags as text, for `/flags`, `/state` and GET_FLAGS.

use std::collections::BTreeMap;
use std::net::IpAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgMatches, Args as _, Command, Error, FromArgMatches};

use super::{AgentFlags, ContainerDns, DockerConfig, Variables};

/// Every flag with its given or default value, under the name that Mesos gives it or would give it. Flags without a
/// value are left out.
///
/// It must be the first field of [`AgentFlags`]: clap removes each value from the matches when it fills a field.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct EffectiveFlags(pub BTreeMap<String, String>);

impl FromArgMatches for EffectiveFlags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Self, Error> {
        let command = AgentFlags::augment_args(Command::new("agent"));
        let flags = command.get_arguments().filter(|flag| !flag.is_hide_set());
        let values = flags.filter_map(|flag| {
            let name = flag.get_id().as_str();
            Some((name.to_owned(), format_value(matches, name)?))
        });
        Ok(Self(values.collect()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), Error> {
        *self = Self::from_arg_matches(matches)?;
        Ok(())
    }
}

impl clap::Args for EffectiveFlags {
    fn augment_args(command: Command) -> Command {
        command
    }

    fn augment_args_for_update(command: Command) -> Command {
        command
    }
}

/// The value of a flag, written as its type is in Mesos.
fn format_value(matches: &ArgMatches, name: &str) -> Option<String> {
    format_if_type(matches, name, |text: &String| text.clone())
        .or_else(|| format_if_type(matches, name, |path: &PathBuf| path.display().to_string()))
        .or_else(|| {
            format_if_type(matches, name, |duration: &Duration| {
                humantime::format_duration(*duration).to_string()
            })
        })
        // Numbers of this type are bytes.
        .or_else(|| format_if_type(matches, name, |bytes: &u64| format!("{bytes}B")))
        .or_else(|| format_if_type(matches, name, usize::to_string))
        .or_else(|| format_if_type(matches, name, u16::to_string))
        .or_else(|| format_if_type(matches, name, f64::to_string))
        .or_else(|| format_if_type(matches, name, bool::to_string))
        .or_else(|| format_if_type(matches, name, IpAddr::to_string))
        .or_else(|| format_if_type(matches, name, Variables::to_string))
        .or_else(|| format_if_type(matches, name, DockerConfig::to_string))
        .or_else(|| format_if_type(matches, name, ContainerDns::to_string))
        // Any other value is shown as it was given. A flag whose value is a secret needs a type above that hides it.
        .or_else(|| raw_value(matches, name))
}

fn raw_value(matches: &ArgMatches, name: &str) -> Option<String> {
    let first = matches.get_raw(name)?.next()?;
    Some(first.to_string_lossy().into_owned())
}

/// `None` when the flag has no value, or one of another type.
fn format_if_type<T: Clone + Send + Sync + 'static>(
    matches: &ArgMatches,
    name: &str,
    write: impl Fn(&T) -> String,
) -> Option<String> {
    let values = matches.try_get_many::<T>(name).ok()??;
    Some(values.map(write).collect::<Vec<_>>().join(","))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_flag_is_formatted_as_mesos_writes_it() {
        let command = AgentFlags::augment_args(Command::new("agent"));
        let given = [
            "agent",
            "--master=m,n:7",
            "--work_dir=/w",
            "--advertise_ip=127.0.0.1",
            "--advertise_port=1",
            "--hostname=h",
            "--resources=cpus:1",
            "--nvidia_gpu_devices=0,1",
            "--domain={}",
            "--fetcher_cache_dir=/c",
            "--frameworks_home=/h",
            "--host_path_volume_force_creation=/data:/srv",
            "--external_log_file=/l",
            "--isolation=process",
            "--docker_config={}",
            "--docker_stop_timeout=5s",
            "--docker-cgroup-parent=p",
            "--default_container_dns={}",
            "--tls=offer",
            "--tls-cert=/c",
            "--tls-key=/k",
            "--tls-ca=/a",
            "--tls-crl=/r",
            "--tls-require-client-cert",
            "--allowed-host-paths=/data",
            "--docker-allow-privileged=false",
            "--docker-allowed-parameters=env",
            "--http_credentials=/c",
            "--tokens=/t",
            "--acls=/a",
            "--jwt_secret_key=/j",
            "--join-token-file=/t",
            "--master-http=m",
        ];
        let matches = command.clone().try_get_matches_from(given);
        let flags = AgentFlags::from_arg_matches(&matches.expect("good flags"));
        let values = flags.expect("good flags").effective.0;
        for flag in command.get_arguments().filter(|flag| !flag.is_hide_set()) {
            let name = flag.get_id().as_str();
            assert!(values.contains_key(name), "--{name} is not shown");
        }
        for (name, value) in [
            ("master", "m:5061,n:7"),
            ("external_log_file", "/l"),
            ("files_read_max", "65536B"),
            ("max_completed_tasks", "1000"),
            ("gc_delay", "7days"),
            ("gc_disk_headroom", "0.1"),
            ("switch_user", "true"),
            ("attributes", ""),
            ("tls", "offer"),
            ("docker_config", "(hidden)"),
            ("executor_environment_variables", "{}"),
        ] {
            assert_eq!(values[name], value, "{name}");
        }
    }
}
