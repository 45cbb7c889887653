//! The text that `sh -c` gets for the `cmd` of a job.
//!
//! Outside Docker, the command gets a trap that makes the shell wait for its children after
//! SIGTERM. A `cmd` that begins with `#!` is a script: the text writes it to a file and starts its
//! interpreter.

/// A task ends with its shell, whose death by SIGTERM would cut short the grace period of its children. A trap is
/// taken only when the foreground command has ended (POSIX, Shell Command Language, "Signals and Error Handling").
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
    // Docker signals only the first process, so there the shell must stay free to replace itself.
    let trap = if is_in_docker { "" } else { WAIT_ON_SIGTERM };
    let Some(line) = interpreter_line(cmd) else {
        return format!("{trap}{cmd}");
    };
    let mut programs = line
        .split_whitespace()
        .filter_map(|it| it.rsplit('/').next());
    let is_shell_script = programs.any(|program| SHELLS.contains(&program));
    let has_windows_line_ends = cmd.split('\n').next().is_some_and(|it| it.ends_with('\r'));
    let cmd = if has_windows_line_ends {
        cmd.replace("\r\n", "\n")
    } else {
        cmd.to_owned()
    };
    // A script that does `exec … "$0"` hands its file to another interpreter, so it gets no trap.
    let is_read_twice = cmd.lines().any(executes_own_file);
    // The trap shares the second line, so errors have the author's line numbers.
    let script = if is_shell_script && !is_read_twice {
        quoted(&cmd.replacen('\n', &format!("\n{trap}"), 1))
    } else {
        quoted(&cmd)
    };
    // As in Linux, all after the program is one argument (execve(2), "Interpreter scripts"). The program is called by
    // name, since the sandbox may be on a file system that executes nothing.
    let words: Vec<_> = line
        .splitn(2, [' ', '\t'])
        .map(|it| quoted(it.trim()))
        .collect();
    format!(
        "{CHOOSE_FILE}; printf %s {script} > {FILE} && command -p chmod u+x {FILE} && exec {} {FILE}",
        words.join(" ")
    )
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
