//! The text that `sh -c` gets for the `cmd` of a job.
//!
//! Outside Docker, the command gets a trap that makes the shell wait for its children after
//! SIGTERM. A `cmd` that begins with `#!` is a script: the text writes it to a file and starts its
//! interpreter.

/// Keeps the shell alive after SIGTERM until its children have ended. A task ends with its shell, so they would
/// otherwise lose their grace period. The shell runs a trap only after its foreground command (POSIX, "Signals and
/// Error Handling"), and `wait` covers those in the background. 143 is the status of a death by SIGTERM.
const WAIT_ON_SIGTERM: &str = "trap 'wait; exit 143' TERM; ";
/// The interpreters that understand [`WAIT_ON_SIGTERM`].
const SHELLS: [&str; 6] = ["sh", "ash", "bash", "dash", "ksh", "zsh"];
/// Shell code that picks a writable file for the script. In a container, both the sandbox and the
/// root file system may be read-only.
const CHOOSE_FILE: &str = r#"job_script=$MESOS_SANDBOX/.job-script; [ -w "$MESOS_SANDBOX" ] || job_script=$(mktemp 2>/dev/null || mktemp -p /dev/shm)"#;
const FILE: &str = r#""$job_script""#;
/// The longest argument of a program (execve(2), `MAX_ARG_STRLEN` with pages of 4 KiB).
pub(crate) const COMMAND_BYTES_MAX: usize = 128 * 1024 - 1;

/// The shell text for `cmd`. A `cmd` that begins with `#!` is written to a file and run by that
/// interpreter.
pub(crate) fn shell_command(cmd: &str, is_in_docker: bool) -> String {
    // Docker sends SIGTERM only to the container's first process. Without a trap the shell can `exec` the command,
    // which then is that process and gets the signal.
    let trap = if is_in_docker { "" } else { WAIT_ON_SIGTERM };
    let Some(line) = interpreter_line(cmd) else {
        return format!("{trap}{cmd}");
    };
    let mut script = with_unix_line_ends(cmd);
    if understands_trap(line, &script) {
        // The trap goes at the start of the second line. A line of its own would shift the line numbers in errors.
        script = script.replacen('\n', &format!("\n{trap}"), 1);
    }
    let script = quoted(&script);
    // As in Linux, all after the program is one argument (execve(2), "Interpreter scripts"). The file is passed to
    // the interpreter instead of being executed, since the sandbox may be mounted `noexec`.
    let words: Vec<_> = line
        .splitn(2, [' ', '\t'])
        .map(|it| quoted(it.trim()))
        .collect();
    format!(
        "{CHOOSE_FILE}; printf %s {script} > {FILE} && command -p chmod u+x {FILE} && exec {} {FILE}",
        words.join(" ")
    )
}

fn with_unix_line_ends(script: &str) -> String {
    let first_line = script.split('\n').next().unwrap_or_default();
    if first_line.ends_with('\r') {
        script.replace("\r\n", "\n")
    } else {
        script.to_owned()
    }
}

/// Whether only a shell reads the script. One with a line like `exec tclsh "$0"` begins in a shell, but hands its
/// file to another interpreter.
fn understands_trap(interpreter_line: &str, script: &str) -> bool {
    let mut programs = interpreter_line
        .split_whitespace()
        .filter_map(|path| path.rsplit('/').next());
    programs.any(|program| SHELLS.contains(&program)) && !script.lines().any(executes_own_file)
}

fn executes_own_file(line: &str) -> bool {
    let mut words = line.split_whitespace();
    line.contains("exec") && words.any(|word| word.trim_matches('"') == "$0")
}

/// The first line of a script without its `#!`, such as `/usr/bin/env python3`.
fn interpreter_line(cmd: &str) -> Option<&str> {
    let line = cmd.strip_prefix("#!")?.lines().next()?.trim();
    (!line.is_empty()).then_some(line)
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_script_loses_its_carriage_returns_and_one_that_reads_itself_gets_no_trap() {
        assert_eq!(
            shell_command("#!/bin/sh\r\nls\r\n", false),
            shell_command("#!/bin/sh\nls\n", false)
        );
        assert!(!shell_command("#!/bin/sh\nexec tclsh \"$0\"\n", false).contains("trap"));
    }
}
