//! Searches in the flags that the user gave for the members of a cluster.

/// The value of `--flag=VALUE` or `--flag VALUE`.
pub(crate) fn flag_value<'a>(args: &'a [String], flag: &str) -> Option<&'a str> {
    let mut words = args.iter().flat_map(|arg| arg.splitn(2, '='));
    words.find(|word| *word == flag)?;
    words.next()
}

/// Whether `args` have `--flag` or `--flag=VALUE`. A value in `flag` is ignored.
pub(crate) fn has_flag(args: &[String], flag: &str) -> bool {
    let name = flag.split('=').next();
    args.iter().any(|arg| arg.split('=').next() == name)
}
