//! Test of the Debian package, installed in empty root directories: three masters and an agent run from the command
//! lines of its systemd units.
//!
//! It needs `dpkg` and root, so it runs only on request: `cargo test --workspace --test end_to_end package:: -- --ignored`.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};

use regency_chaos_tests::binary;
use regency_client::Http;
use regency_testkit::loopback::unique_address;
use regency_testkit::wait::{PATIENCE, eventually};

fn run_ok(command: &mut Command) -> String {
    let output = command.output().expect("it runs");
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {error}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

/// Installs the package into an empty root directory.
fn install(package: &Path, root: &Path) {
    // The files that dpkg itself needs there.
    for dir in ["info", "updates", "triggers"] {
        std::fs::create_dir_all(root.join("var/lib/dpkg").join(dir)).expect("made");
    }
    std::fs::write(root.join("var/lib/dpkg/status"), "").expect("written");
    run_ok(
        Command::new("dpkg")
            .arg(format!("--root={}", root.display()))
            .args(["--force-script-chrootless", "--force-depends", "--install"])
            .arg(package),
    );
}

/// A unit's process.
struct Service(Child);

impl Drop for Service {
    fn drop(&mut self) {
        // The process may have exited already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Starts a unit as systemd would, but below `root`.
fn start(root: &Path, unit: &str, settings: &[(&str, &str)]) -> Service {
    let file = root.join(format!("usr/lib/systemd/system/regency-{unit}.service"));
    let text = std::fs::read_to_string(file).expect("the unit is installed");
    let text = text.replace("\\\n", " ");
    let line = text
        .lines()
        .find_map(|line| line.strip_prefix("ExecStart="));
    let file = text
        .lines()
        .find_map(|line| line.strip_prefix("EnvironmentFile="));
    let file = file.expect("a file of settings").trim_start_matches('/');
    let example = std::fs::read_to_string(root.join(file)).expect("it is installed");
    let example = example
        .replace("\\\n", " ")
        .replace(" /etc/", &format!(" {}/etc/", root.display()));
    let lines = example.lines().filter(|line| !line.starts_with('#'));
    let mut variables: BTreeMap<&str, &str> =
        lines.filter_map(|line| line.split_once('=')).collect();
    for (name, value) in settings {
        assert!(
            variables.insert(name, value).is_some(),
            "{name} is no setting of the example"
        );
    }
    let words = line
        .expect("a command line")
        .split_whitespace()
        .flat_map(|word| {
            // A variable in braces is one word, one without as many as it has, or none if it is not set.
            let braced = word
                .strip_prefix("${")
                .and_then(|name| name.strip_suffix('}'));
            match (braced, word.strip_prefix('$')) {
                (Some(name), _) => vec![variables[name].to_owned()],
                (None, Some(name)) => variables
                    .get(name)
                    .unwrap_or(&"")
                    .split_whitespace()
                    .map(str::to_owned)
                    .collect(),
                (None, None) if word.starts_with('/') => vec![format!("{}{word}", root.display())],
                (None, None) => vec![word.to_owned()],
            }
        });
    let words: Vec<String> = words.collect();
    let log = std::fs::File::create(root.join(format!("{unit}.log"))).expect("made");
    let child = Command::new(&words[0])
        .args(&words[1..])
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log)
        .spawn();
    Service(child.expect("the installed program runs"))
}

/// Creates the certificate of a master or an agent in `dir`, and installs it as deploy/README.md describes.
fn certify(dir: &Path, root: &Path, unit: &str, name: &str) {
    tls(dir, &["cert", &format!("--{unit}"), name]);
    let copy = |from: &str, to: &str| {
        std::fs::copy(dir.join(from), root.join("etc/regency").join(to)).expect("copied")
    };
    copy("ca.pem", "ca.pem");
    for kind in ["pem", "key"] {
        copy(&format!("{unit}-{name}.{kind}"), &format!("{unit}.{kind}"));
    }
}

fn tls(dir: &Path, args: &[&str]) {
    run_ok(
        Command::new(binary::regency())
            .arg("tls")
            .args(args)
            .arg("--dir")
            .arg(dir),
    );
}

/// Leaves the settings that earlier releases had, as an upgrade does.
fn keep_earlier_settings(root: &Path) {
    let file = root.join("etc/regency/regency.env");
    let text = std::fs::read_to_string(&file)
        .expect("it is installed")
        .replace("\\\n", " ");
    let earlier = text
        .split_inclusive('\n')
        .filter(|line| !line.contains("_SECURITY="));
    std::fs::write(file, earlier.collect::<String>()).expect("written");
}

#[tokio::test]
#[ignore = "needs root and dpkg"]
async fn the_package_runs_masters_and_agents_from_its_units() {
    let dir = tempfile::tempdir().expect("a directory");
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../deploy/package");
    run_ok(
        Command::new(script)
            // The default of 9 takes a minute for an unoptimized program; see dpkg-deb(1).
            .env("DPKG_DEB_COMPRESSOR_LEVEL", "1")
            .arg(dir.path())
            .arg(binary::regency()),
    );
    let packages = std::fs::read_dir(dir.path()).expect("made").flatten();
    let mut packages = packages.map(|entry| entry.path());
    let package = packages.find(|path| path.extension().is_some_and(|e| e == "deb"));
    let package = package.expect("a package");
    // Three masters and an agent, each with the default ports on an address of its own.
    let hosts = [(); 4].map(|()| unique_address().to_string());
    let certificates = dir.path().join("tls");
    tls(&certificates, &["ca", "--cluster", "production"]);
    tls(&certificates, &["cert", "--client", "admin"]);
    run_cluster(
        &package,
        &hosts,
        &dir.path().join("new"),
        Some(&certificates),
    )
    .await;
    run_cluster(&package, &hosts, &dir.path().join("upgraded"), None).await;
    let program = dir
        .path()
        .join("new")
        .join(&hosts[0])
        .join("usr/bin/regency");
    assert_symbols_are_apart(&program, dir.path());
}

/// The unit gets the list with the agent's certificate and the example's ACLs.
async fn assert_discovery_unit_follows(root: &Path, host: &str, master: &str) {
    let master = format!("{master}:5050");
    let settings = [
        ("REGENCY_DISCOVERY_MASTERS", master.as_str()),
        ("REGENCY_DISCOVERY_IP", host),
        ("REGENCY_DISCOVERY_FLAGS", "--dns-port 8053"),
    ];
    let _discovery = start(root, "discovery", &settings);
    eventually(async || {
        let health = Http::default()
            .get(&format!("{host}:8123"), "/health", PATIENCE)
            .await
            .expect("it listens");
        assert!(health.status.is_success(), "{}", health.text());
    })
    .await;
}

/// The unit saves a backup with the example's ACLs, and the masters record it.
fn assert_backup_unit_saves(root: &Path, host: &str, certificates: Option<&Path>) {
    assert!(
        root.join("usr/lib/systemd/system/regency-backup.timer")
            .exists()
    );
    if let Some(dir) = certificates {
        tls(dir, &["cert", "--client", "backup"]);
        for kind in ["pem", "key"] {
            std::fs::copy(
                dir.join(format!("client-backup.{kind}")),
                root.join(format!("etc/regency/backup.{kind}")),
            )
            .expect("copied");
        }
    }
    let backups = tempfile::tempdir().expect("a directory");
    let master = format!("{host}:5050");
    let settings = [
        ("REGENCY_BACKUP_MASTERS", master.as_str()),
        (
            "REGENCY_BACKUP_DIR",
            backups.path().to_str().expect("UTF-8"),
        ),
    ];
    let status = start(root, "backup", &settings).0.wait().expect("it ends");
    let log = std::fs::read_to_string(root.join("backup.log")).expect("a log");
    assert!(status.success() && log.is_empty(), "{status}: {log}");
    assert_eq!(backups.path().read_dir().expect("listed").count(), 1);
}

/// The program has no symbols, and names the file in `out` that has them.
fn assert_symbols_are_apart(program: &Path, out: &Path) {
    let readelf = |flag: &str, file: &Path| run_ok(Command::new("readelf").arg(flag).arg(file));
    assert!(!readelf("--sections", program).contains(".symtab"));
    let link = readelf("--string-dump=.gnu_debuglink", program);
    let name = link
        .split_whitespace()
        .find(|word| word.ends_with(".debug"));
    let symbols = out.join(name.expect("the name of a file"));
    assert!(readelf("--sections", &symbols).contains(".symtab"));
}

async fn run_cluster(package: &Path, hosts: &[String], dir: &Path, certificates: Option<&Path>) {
    let peers: Vec<String> = (1..=3)
        .map(|id| format!("{id}={}:5060:5050:5061", hosts[id - 1]))
        .collect();
    let agents_at: Vec<String> = hosts[..3]
        .iter()
        .map(|host| format!("{host}:5061"))
        .collect();
    let peers = peers.join(",");
    let agents_at = agents_at.join(",");
    let roots: Vec<PathBuf> = hosts.iter().map(|host| dir.join(host)).collect();
    let mut services = Vec::new();
    for (at, (root, host)) in roots.iter().zip(hosts).enumerate() {
        install(package, root);
        let id = (at + 1).to_string();
        let settings = [
            ("REGENCY_PEERS", peers.as_str()),
            ("REGENCY_AGENT_MASTERS", &agents_at),
            ("REGENCY_MASTER_ID", &id),
            ("REGENCY_IP", host.as_str()),
        ];
        let unit = if at < 3 { "master" } else { "agent" };
        match certificates {
            Some(dir) => certify(dir, root, unit, &id),
            None => keep_earlier_settings(root),
        }
        services.push(start(root, unit, &settings));
    }

    let regency = roots[0].join("usr/bin/regency");
    let run = |args: &'static [&'static str]| {
        let mut command = Command::new(&regency);
        command
            .args(args)
            .env("REGENCY_MASTERS", format!("{}:5050", hosts[1]));
        for (name, file) in [
            ("CA", "ca.pem"),
            ("CERT", "client-admin.pem"),
            ("KEY", "client-admin.key"),
        ] {
            command.envs(certificates.map(|dir| (format!("REGENCY_TLS_{name}"), dir.join(file))));
        }
        async {
            tokio::task::spawn_blocking(move || command.output())
                .await
                .expect("waited for")
        }
    };
    eventually(async || {
        let status: Output = run(&["status"]).await.expect("it runs");
        assert!(status.status.success(), "{status:?}");
        let text = String::from_utf8_lossy(&status.stdout);
        for part in ["1 attached", "3 of 3 voters"] {
            assert!(text.contains(part), "{text}");
        }
    })
    .await;
    let hello = run(&["run", "--cpus", "0.1", "--", "echo", "hello"])
        .await
        .expect("it runs");
    assert_eq!(String::from_utf8_lossy(&hello.stdout), "hello\n");
    let mut stranger = Command::new(&regency);
    stranger
        .args(["agents", "list", "--masters", &format!("{}:5050", hosts[1])])
        .envs(certificates.map(|dir| ("REGENCY_TLS_CA", dir.join("ca.pem"))));
    let answer = stranger.output().expect("it runs");
    assert_eq!(
        answer.status.success(),
        certificates.is_none(),
        "a client without a certificate: {answer:?}"
    );
    assert_backup_unit_saves(&roots[0], &hosts[1], certificates);
    if certificates.is_some() {
        assert_discovery_unit_follows(&roots[3], &hosts[3], &hosts[1]).await;
    }
    let pages = roots[0].join("usr/share/man/man1");
    assert!(
        pages.join("regency-run.1.gz").exists(),
        "manual pages are installed"
    );
}
