//! Commands that `regency local` suggests for a cluster that has just started.

use regency_local::{ClusterInfo, quoted_tls_file};

/// The default of `--masters`, which suggested commands can omit.
const DEFAULT_MASTER: &str = "127.0.0.1:5050";

/// Command lines for another terminal.
pub(super) fn next_steps(cluster: &ClusterInfo, has_peers: bool) -> Vec<String> {
    let ClusterInfo { masters, dir, .. } = cluster;
    // The program's name as the user typed it, since `regency` may not be on the `PATH`.
    let program = std::env::args()
        .next()
        .unwrap_or_else(|| "regency".to_owned());
    let first = masters
        .first()
        .map_or(DEFAULT_MASTER, |master| master.http.as_str());
    let masters_flag = match first {
        DEFAULT_MASTER => String::new(),
        other => format!(" --masters {other}"),
    };
    let mut steps = vec![
        format!("{program} run{masters_flag} -- echo hello"),
        format!("{program} status{masters_flag}"),
    ];
    if has_peers {
        steps.push(format!("{program} cluster list{masters_flag}"));
    }
    if cluster.uses_tls() {
        steps.insert(0, format!(". {}", quoted_tls_file(dir, "admin.env")));
        steps.push(format!(r#"curl --cacert "$REGENCY_TLS_CA" -E "$REGENCY_TLS_CERT" --key "$REGENCY_TLS_KEY" https://{first}/state"#));
        steps.push(format!(
            "cat {}  # user and password for the browser",
            quoted_tls_file(dir, "admin.credential")
        ));
    }
    steps
}
