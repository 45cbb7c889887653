//! The processes of the operator's machine program, with limits on their time and output.
//!
//! The *machine program* (`--machine-program`) creates, destroys and lists the machines of agent groups. Each *call*
//! runs it once, in a process group of its own.

use std::path::PathBuf;
use std::process::{Output, Stdio};
use std::time::Duration;

use anyhow::{Context as _, anyhow, ensure};
use regency_scaling::program::{Operation, ProgramCall, ProgramError, ProgramSettings};
use regency_types::DurationMs;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::io::{AsyncRead, AsyncReadExt as _};
use tokio::process::{Child, ChildStderr, ChildStdout, Command};
use tokio::time::{sleep, timeout};

use crate::flags::{MasterFlags, ScalingFlags};
use crate::metrics::scaling::PROGRAM_CALLS;

/// The limit of standard output. It is several times the size of a list of `--machines-max` machine names.
const OUTPUT_BYTES_MAX: usize = 1 << 20;
/// The end of standard error that is reported.
const ERROR_BYTES_MAX: usize = 400;
/// The wait for the pipes after the exit. A process that the program left running may hold them open.
const PIPE_WAIT: Duration = Duration::from_secs(1);

#[derive(Debug, Clone)]
pub(super) struct MachineProgram {
    path: PathBuf,
    cluster: String,
    flags: ScalingFlags,
}

impl MachineProgram {
    pub(super) fn new(flags: &MasterFlags) -> anyhow::Result<Option<Self>> {
        let Some(path) = &flags.scaling.machine_program else {
            return Ok(None);
        };
        let cluster = flags.cluster.clone().unwrap_or_default();
        regency_scaling::request::check_name(&cluster)
            .map_err(|reason| anyhow!("--cluster begins the names of machines: {reason}"))?;
        rustix::fs::access(path, rustix::fs::Access::EXEC_OK)
            .with_context(|| format!("cannot run --machine-program {}", path.display()))?;
        Ok(Some(Self {
            path: std::path::absolute(path)?,
            cluster,
            flags: flags.scaling.clone(),
        }))
    }

    pub(super) fn settings(&self) -> ProgramSettings<'_> {
        ProgramSettings {
            cluster: &self.cluster,
            boot_timeout: DurationMs(
                u64::try_from(self.flags.machine_boot_timeout.as_millis()).unwrap_or(u64::MAX),
            ),
            calls_max: self.flags.machine_program_calls_max.into(),
        }
    }

    /// Returns the standard output of a call, or the reason why it failed.
    pub(super) async fn call(&self, call: &ProgramCall) -> Result<String, ProgramError> {
        let result = self.run(call).await.map_err(|error| format!("{error:#}"));
        let operation = &call.operation;
        match &result {
            Err(error) => tracing::warn!(%operation, error, "machine program failed"),
            Ok(_) if *operation == Operation::List => {}
            Ok(_) => tracing::info!(%operation, "machine program succeeded"),
        }
        let outcome = if result.is_ok() { "ok" } else { "failed" };
        ::metrics::counter!(PROGRAM_CALLS, "call" => operation.verb(), "result" => outcome)
            .increment(1);
        result.map_err(ProgramError)
    }

    async fn run(&self, call: &ProgramCall) -> anyhow::Result<String> {
        let mut child = self.spawn(call)?;
        let stdout = child.stdout.take().context("no pipes")?;
        let stderr = child.stderr.take().context("no pipes")?;
        let limit = self.flags.machine_program_timeout;
        let exit = timeout(limit, collect_output(&mut child, stdout, stderr));
        let Ok(output) = exit.await else {
            if let Some(group) = child.id().and_then(|id| Pid::from_raw(id.cast_signed())) {
                kill_process_group(group, Signal::KILL)
                    .context("it hangs, and cannot be killed")?;
            }
            anyhow::bail!(
                "killed after {}, the --machine-program-timeout",
                humantime::format_duration(limit)
            );
        };
        checked_stdout(&call.operation, output?)
    }

    fn spawn(&self, call: &ProgramCall) -> anyhow::Result<Child> {
        Command::new(&self.path)
            .arg(call.operation.verb())
            .args(call.operation.machine())
            .envs(&call.environment)
            .env("MACHINE_CLUSTER", &self.cluster)
            // The program must not notify systemd in the master's name.
            .env_remove("NOTIFY_SOCKET")
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .process_group(0)
            .spawn()
            .with_context(|| format!("cannot start {}", self.path.display()))
    }
}

/// Waits for the exit. Reads the output until both pipes close, but for at most `PIPE_WAIT` after the exit.
async fn collect_output(
    child: &mut Child,
    stdout: ChildStdout,
    stderr: ChildStderr,
) -> std::io::Result<Output> {
    let mut output = Vec::new();
    let mut error_output = Vec::new();
    let read_pipes = async {
        tokio::try_join!(
            read_tail(stdout, &mut output, OUTPUT_BYTES_MAX),
            read_tail(stderr, &mut error_output, ERROR_BYTES_MAX)
        )
    };
    let pipe_deadline = async {
        // The exit status is read again below.
        drop(child.wait().await);
        sleep(PIPE_WAIT).await;
    };
    tokio::select! {
        biased;
        read = read_pipes => drop(read?),
        () = pipe_deadline => {}
    }
    Ok(Output {
        status: child.wait().await?,
        stdout: output,
        stderr: error_output,
    })
}

/// The standard output, unless the program failed or its list of machines was cut.
fn checked_stdout(operation: &Operation, output: Output) -> anyhow::Result<String> {
    let Output {
        status,
        stdout,
        stderr,
    } = output;
    let error_output = String::from_utf8_lossy(&stderr);
    ensure!(
        status.success(),
        "{status}; {}",
        error_output
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" ")
    );
    // A list without its beginning would omit machines.
    let may_be_cut_list = *operation == Operation::List && stdout.len() >= OUTPUT_BYTES_MAX;
    ensure!(
        !may_be_cut_list,
        "it printed {OUTPUT_BYTES_MAX} bytes or more"
    );
    Ok(regency_runtime::text::decode_lossy(&stdout))
}

/// Reads a pipe to its end, and keeps the last `bytes_max` of it.
async fn read_tail(
    mut pipe: impl AsyncRead + Unpin,
    tail: &mut Vec<u8>,
    bytes_max: usize,
) -> std::io::Result<()> {
    loop {
        tail.reserve(64 << 10);
        if pipe.read_buf(tail).await? == 0 {
            return Ok(());
        }
        tail.drain(..tail.len().saturating_sub(bytes_max));
    }
}
