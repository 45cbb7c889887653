//! The resolver of the names that people type for tasks, agents and frameworks.
//!
//! A name that a person chose counts only as a whole, so `cache` never selects `cache-prod`. Only the generated part of
//! an id may be cut short. Apps and jobs have no such part, and are found by their ids alone.
//!
//! Task ids have three forms. An instance of an app is `APP.instance-UUID`, with `_` for each `/` of the app's id. An
//! attempt of a job is `JOB_RUN_INDEX_LAUNCH`. In any other id, a word of six or more hex digits counts as *generated*,
//! and the text before it as the *chosen name*: `cache` in `cache.1a2b3c`.

use crate::short_id::{self, INSTANCE_SEPARATOR};

/// The least length of a word of hex digits that counts as generated. `regency run` generates this many.
const GENERATED_CHARS_MIN: usize = 6;

/// The way in which a text names an object, the closest first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum NameMatch {
    /// Its whole id.
    Id,
    /// Its whole name; of a task, that of its app or job.
    Name,
    /// The beginning of a task's id or short id, or of its instance's UUID.
    Abbreviation,
    /// Any other beginning of a task's id.
    Prefix,
}

/// The candidates that have the closest match.
pub fn resolve<T>(
    candidates: impl IntoIterator<Item = T>,
    matcher: impl Fn(&T) -> Option<NameMatch>,
) -> Vec<T> {
    let matches: Vec<_> = candidates
        .into_iter()
        .filter_map(|candidate| Some((matcher(&candidate)?, candidate)))
        .collect();
    let closest = matches.iter().map(|(kind, _)| *kind).min();
    matches
        .into_iter()
        .filter(|(kind, _)| Some(*kind) == closest)
        .map(|(_, candidate)| candidate)
        .collect()
}

/// Matches an agent by its id, its short id such as `S3`, or its host name.
#[must_use]
pub fn match_agent(input: &str, id: &str, hostname: &str) -> Option<NameMatch> {
    match_whole(input, id, &[short_id::agent(id), hostname])
}

/// Matches a framework by its id or name.
#[must_use]
pub fn match_framework(input: &str, id: &str, name: &str) -> Option<NameMatch> {
    match_whole(input, id, &[name])
}

fn match_whole(input: &str, id: &str, names: &[&str]) -> Option<NameMatch> {
    if input == id {
        return Some(NameMatch::Id);
    }
    if !input.is_empty() && names.contains(&input) {
        return Some(NameMatch::Name);
    }
    None
}

/// Matches a task by its id, the name of its app or job, or an abbreviation.
#[must_use]
pub fn match_task(input: &str, id: &str) -> Option<NameMatch> {
    if let Some((app, uuid)) = id.rsplit_once(INSTANCE_SEPARATOR) {
        match_instance(&flat_app_id(input), id, app, uuid)
    } else if let Some(job) = job_of_task(id) {
        match_attempt(input, id, job)
    } else {
        match_other_task(input, id)
    }
}

/// `web.instance-1a2b3c4d-…` is abbreviated by `web.instance-1a`, `web.1a` or `1a2b`, but not by `we`.
fn match_instance(input: &str, id: &str, app: &str, uuid: &str) -> Option<NameMatch> {
    let is_prefix =
        input.len() > app.len() && (id.starts_with(input) || short_id::task(id).starts_with(input));
    let is_abbreviation = is_prefix || short_id::abbreviates_uuid(input, uuid);
    match_whole(input, id, &[app]).or(is_abbreviation.then_some(NameMatch::Abbreviation))
}

fn match_attempt(input: &str, id: &str, job: &str) -> Option<NameMatch> {
    let is_abbreviation = input.len() > job.len() && is_prefix_keeping_short_words(input, id);
    match_whole(input, id, &[job]).or(is_abbreviation.then_some(NameMatch::Abbreviation))
}

/// `cache.1a2b3c` is abbreviated by `cache` or `cache.1a`.
fn match_other_task(input: &str, id: &str) -> Option<NameMatch> {
    let is_abbreviation = match chosen_name(id) {
        "" => short_id::abbreviates_uuid(input, id),
        name => input.len() >= name.len() && is_prefix_keeping_short_words(input, id),
    };
    match_whole(input, id, &[]).or(is_abbreviation.then_some(NameMatch::Abbreviation))
}

/// As [`match_task`], for commands that only read. They also take any other prefix of the id.
/// For an app or job the prefix must not end before a separator: `cache` would select `cache-prod`.
#[must_use]
pub fn match_task_or_prefix(input: &str, id: &str) -> Option<NameMatch> {
    if let Some(name_match) = match_task(input, id) {
        return Some(name_match);
    }
    let rest = id.strip_prefix(input)?;
    let is_app_or_job = id.contains(INSTANCE_SEPARATOR) || job_of_task(id).is_some();
    if is_app_or_job && !rest.starts_with(char::is_alphanumeric) {
        return None;
    }
    Some(NameMatch::Prefix)
}

/// Whether a task is an instance of an app below this group.
#[must_use]
pub fn is_in_group(input: &str, id: &str) -> bool {
    let group = flat_app_id(input);
    id.contains(INSTANCE_SEPARATOR) && (group.is_empty() || id.starts_with(&format!("{group}_")))
}

/// The name of a task's app or job, or else the part of its id that a person chose.
#[must_use]
pub fn task_owner(id: &str) -> String {
    match id.rsplit_once(INSTANCE_SEPARATOR) {
        Some((app, _)) => app.replace('_', "/"),
        None => job_of_task(id)
            .unwrap_or_else(|| chosen_name(id))
            .to_owned(),
    }
}

/// The id of an app as task ids have it.
fn flat_app_id(id: &str) -> String {
    id.trim_matches('/').replace('/', "_")
}

/// The first part of `JOB_RUN_INDEX_LAUNCH`, where a run begins with its time in 14 digits.
fn job_of_task(id: &str) -> Option<&str> {
    let [job, run, index, launch] = id.split('_').collect::<Vec<_>>()[..] else {
        return None;
    };
    let run_time = run.get(..14)?;
    if is_number(run_time) && is_number(index) && is_number(launch) {
        Some(job)
    } else {
        None
    }
}

/// For a task of neither an app nor a job: `cache` in `cache.1a2b3c`, `cache-1a2b3c`, `cache.3` and `cache`, and the
/// empty text in `1a2b3c-cache`.
fn chosen_name(id: &str) -> &str {
    // A dot is tried first, since a chosen name can look like hex digits too: `facade` in `facade.1a2b3c`.
    if let Some(name) = before_generated_word(id, &['.']) {
        return name;
    }
    if is_generated(first_word(id)) {
        return "";
    }
    if let Some(name) = before_generated_word(id, &['-', '_', ':']) {
        return name;
    }
    match id.rsplit_once('.') {
        Some((name, suffix)) if is_number(suffix) => name,
        _ => id,
    }
}

/// The text before the first of these separators that a generated word follows.
fn before_generated_word<'a>(id: &'a str, separators: &[char]) -> Option<&'a str> {
    let mut positions = id.match_indices(separators).map(|(at, _)| at);
    let end = positions.find(|at| is_generated(first_word(&id[at + 1..])))?;
    Some(&id[..end])
}

/// Whether `input` begins `id`, and does not end within a short word: `.1` is not `.10`.
fn is_prefix_keeping_short_words(input: &str, id: &str) -> bool {
    id.strip_prefix(input).is_some_and(|rest| {
        // The lengths of the two parts of the word in which `input` ends.
        let n_before = input.len() - input.trim_end_matches(char::is_alphanumeric).len();
        let n_after = first_word(rest).len();
        let is_at_word_boundary = n_before == 0 || n_after == 0;
        is_at_word_boundary || n_before + n_after >= GENERATED_CHARS_MIN
    })
}

fn first_word(text: &str) -> &str {
    text.split(|it: char| !it.is_alphanumeric())
        .next()
        .unwrap_or(text)
}

fn is_generated(word: &str) -> bool {
    word.len() >= GENERATED_CHARS_MIN && word.bytes().all(|it| it.is_ascii_hexdigit())
}

fn is_number(word: &str) -> bool {
    !word.is_empty() && word.bytes().all(|it| it.is_ascii_digit())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_generated_part_of_a_task_id_may_be_cut() {
        for (id, selecting, others) in [
            (
                "cache-prod.instance-1a2b3c4d-5e6f",
                "cache-prod /cache-prod cache-prod.1a cache-prod.instance-1 1a2b",
                "cache cache- 1a2 /",
            ),
            (
                "shop_web.eu.instance-1a2b3c4d-5e6f",
                "/shop/web.eu shop_web.eu shop/web.eu.1a2b3c4d",
                "shop shop/web web.eu",
            ),
            (
                "etl.daily_20260101000000abcde_10_1",
                "etl.daily etl.daily_2026 etl.daily_20260101000000abcde_10",
                "etl etl.daily_20260101000000abcde_1",
            ),
            (
                "cache.prod.0a1b2c.10",
                "cache.prod cache.prod.0a",
                "cache cache.prod.0a1b2c.1",
            ),
            (
                "driver-20260101120000-0001",
                "driver driver-202601",
                "drive",
            ),
            ("1a2b3c4d-5e6f-7a8b-9c0d-0123456789ab", "1a2b", "1a"),
            ("web.10", "web", "web.1 we"),
            ("cache-prod", "cache-prod", "cache"),
            ("größe-10", "größe-10", "grö größe-1"),
        ] {
            assert_eq!(match_task(id, id), Some(NameMatch::Id));
            for input in selecting.split(' ') {
                assert!(match_task(input, id).is_some(), "{input} is {id}");
            }
            for input in others.split(' ').chain([""]) {
                assert_eq!(match_task(input, id), None, "{input} is not {id}");
            }
        }
    }

    #[test]
    fn a_reader_may_cut_a_name_but_not_to_that_of_another_app() {
        assert_eq!(
            match_task_or_prefix("spark", "spark-task"),
            Some(NameMatch::Prefix)
        );
        assert_eq!(
            match_task_or_prefix("cache-p", "cache-prod.instance-1a"),
            Some(NameMatch::Prefix)
        );
        assert_eq!(
            match_task_or_prefix("cache", "cache-prod.instance-1a"),
            None
        );
    }

    #[test]
    fn an_id_goes_before_a_name_and_a_name_before_an_abbreviation() {
        let tasks = ["web.instance-db012345", "db01.instance-1a2b3c4d"];
        assert_eq!(resolve(tasks, |id| match_task("db01", id)), [tasks[1]]);
        let agents = [("c-S1", "c-S2"), ("c-S2", "host")];
        assert_eq!(
            resolve(agents, |it| match_agent("c-S2", it.0, it.1)),
            [agents[1]]
        );
    }
}
