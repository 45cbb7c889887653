//! The text that `sh -c` gets for the `cmd` of a job.

/// A task ends with its shell, whose death by SIGTERM would cut short the grace period of its children. A trap is
/// taken only when the foreground command has ended (POSIX, Shell Command Language, "Signals and Error Handling").
const WAIT_ON_SIGTERM: &str = "trap 'wait; exit 143' TERM; ";
/// The interpreters that understand that.
const SHELLS: [&str; 6] = ["sh", "ash", "bash", "dash", "ksh", "zsh"];
/// The user of an image may only be able to read the sandbox.
const CHOOSE_FILE: &str =
    r#"job_script=$MESOS_SANDBOX/.job-script; [ -w "$MESOS_SANDBOX" ] || job_script=$(mktemp)"#;
const FILE: &str = r#""$job_script""#;

pub(crate) fn shell_command(cmd: &str, is_in_docker: bool) -> String {
    // Docker signals only the first process, so there the shell must stay free to replace itself.
    let trap = if is_in_docker { "" } else { WAIT_ON_SIGTERM };
    let Some(line) = interpreter_line(cmd) else {
        return format!("{trap}{cmd}");
    };
    let mut programs = line
        .split_whitespace()
        .filter_map(|it| it.rsplit('/').next());
    // The trap shares the second line, so errors have the author's line numbers.
    let script = match programs.any(|it| SHELLS.contains(&it)) {
        true => quoted(&cmd.replacen('\n', &format!("\n{trap}"), 1)),
        false => quoted(cmd),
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

fn interpreter_line(cmd: &str) -> Option<&str> {
    let line = cmd.strip_prefix("#!")?.lines().next()?.trim();
    (!line.is_empty()).then_some(line)
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', r"'\''"))
}
