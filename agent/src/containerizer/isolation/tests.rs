//! Tests of cgroup limits and usage, v1 and v2, against a directory tree that imitates the kernel's.

use std::fs;
use std::path::{Path, PathBuf};

use super::*;

const EPOCH: AgentEpoch = AgentEpoch(7);

/// Files of a group with version 1, by controller, as the kernel makes them.
const V1: [(&str, &[(&str, &str)]); 5] = [
    (
        "cpu",
        &[
            ("cpu.shares", "1024"),
            ("cpu.cfs_period_us", "100000"),
            ("cpu.cfs_quota_us", "-1"),
            (
                "cpu.stat",
                "nr_periods 4\nnr_throttled 2\nthrottled_time 1500000000\n",
            ),
        ],
    ),
    ("cpuacct", &[("cpuacct.stat", "user 250\nsystem 50\n")]),
    (
        "memory",
        &[
            ("memory.limit_in_bytes", "9223372036854771712"),
            ("memory.memsw.limit_in_bytes", "9223372036854771712"),
            ("memory.soft_limit_in_bytes", "9223372036854771712"),
            ("memory.use_hierarchy", "1"),
            ("memory.usage_in_bytes", "5000"),
            (
                "memory.stat",
                "cache 1\nrss 2\ntotal_cache 3000\ntotal_rss 2000\n",
            ),
        ],
    ),
    ("pids", &[("pids.max", "max")]),
    ("freezer", &[("freezer.state", "THAWED")]),
];

/// Files of a group with version 2.
const V2: [(&str, &str); 11] = [
    ("cgroup.controllers", "cpuset cpu io memory pids"),
    ("cgroup.subtree_control", ""),
    ("cgroup.procs", ""),
    ("cpu.weight", "100"),
    ("cpu.max", "max 100000"),
    (
        "cpu.stat",
        "usage_usec 9\nuser_usec 2500000\nsystem_usec 500000\n",
    ),
    ("memory.max", "max"),
    ("memory.swap.max", "max"),
    ("memory.oom.group", "0"),
    ("memory.stat", "anon 2000\nfile 3000\n"),
    ("pids.max", "max"),
];

/// A fake cgroup file system. It already has the cgroups that the agent will create, since a new directory in it gets
/// no files automatically.
struct FakeCgroupFs {
    folder: tempfile::TempDir,
    unified: bool,
}

impl FakeCgroupFs {
    fn new(unified: bool, containers: &[&str]) -> Self {
        let machine = Self {
            folder: tempfile::tempdir().expect("a folder"),
            unified,
        };
        let own = format!("regency/{EPOCH}");
        for group in ["", "regency", &own] {
            machine.fill(group);
        }
        for container in containers {
            machine.fill(&format!("{own}/{container}"));
        }
        machine
    }

    fn fill(&self, group: &str) {
        let put = |at: PathBuf, files: &[(&str, &str)]| {
            fs::create_dir_all(&at).expect("a folder");
            for (name, value) in files {
                fs::write(at.join(name), value).expect("a file");
            }
        };
        if self.unified {
            return put(self.folder.path().join(group), &V2);
        }
        for (controller, files) in V1 {
            let at = self.folder.path().join(controller).join(group);
            put(at.clone(), files);
            put(at, &[("cgroup.procs", ""), ("tasks", "")]);
        }
    }

    fn path(&self, controller: &str, group: &str) -> PathBuf {
        let top = match self.unified {
            true => self.folder.path().to_owned(),
            false => self.folder.path().join(controller),
        };
        top.join("regency").join(EPOCH.to_string()).join(group)
    }

    /// Reads a file of a container's cgroup.
    fn read(&self, group: &str, file: &str) -> String {
        let controller = file.split('.').next().unwrap_or_default();
        fs::read_to_string(self.path(controller, group).join(file)).expect(file)
    }

    fn isolation(&self, flags: &[&str]) -> Isolation {
        let flags = self.flags(flags);
        let remembered = crate::store::work_dir::HostFactFiles {
            resources: self.folder.path().join("resources"),
            hostname: self.folder.path().join("hostname"),
            isolation: self.folder.path().join("isolation"),
            is_new_work_dir: true,
        };
        let choice = IsolatorSelection::new(&flags, &remembered).expect("a choice");
        Isolation::new(choice, &flags, EPOCH, Milli::from_units(4)).expect("control groups")
    }

    fn flags(&self, flags: &[&str]) -> IsolationFlags {
        #[derive(Debug, clap::Parser)]
        struct Program {
            #[command(flatten)]
            isolation: IsolationFlags,
        }
        let mount = self.folder.path().to_str().expect("a readable path");
        let given = ["agent", "--cgroups-hierarchy", mount].into_iter();
        let parsed = <Program as clap::Parser>::try_parse_from(given.chain(flags.iter().copied()));
        parsed.expect("good flags").isolation
    }

    /// A folder of a container's shim.
    fn shim(&self, container: &str) -> PathBuf {
        self.folder.path().join("shims").join(container)
    }
}

fn grant(outer: &str, inner: Option<&str>, resources: &str, limits: &[(&str, f64)]) -> Grant {
    let resources = regency_resources::parse::resources(resources, "*").expect("good");
    let limits = limits.iter().map(|(name, value)| {
        let limit = regency_wire::v1::value::Scalar { value: *value };
        ((*name).to_owned(), limit)
    });
    Grant {
        cgroup_name: CgroupName {
            outer: outer.to_owned(),
            inner: inner.map(str::to_owned),
        },
        resource_limits: ResourceLimits::new(&resources, &limits.collect()).expect("good limits"),
        has_own_limits: false,
        role: Some("eng".to_owned()),
    }
}

fn begin(isolation: &Isolation, folder: &Path, grant: &Grant) -> Confinement {
    let mut confinement = Confinement::default();
    let begun = isolation.set_up_cgroups(folder, grant, &mut confinement);
    begun.expect("control groups");
    confinement
}

#[test]
fn a_task_is_limited_with_version_1() {
    let machine = FakeCgroupFs::new(false, &["a"]);
    let isolation = machine.isolation(&["--cgroups-pids-max=9"]);
    let given = grant("a", None, "cpus:0.5;mem:100", &[]);
    let confinement = begin(&isolation, &machine.shim("a"), &given);
    assert_eq!(machine.read("", "cpu.shares"), "4096", "all tasks together");
    assert_eq!(machine.read("a", "cpu.shares"), "512");
    assert_eq!(machine.read("a", "cpu.cfs_quota_us"), "-1");
    assert_eq!(machine.read("a", "memory.limit_in_bytes"), "104857600");
    assert_eq!(
        machine.read("a", "memory.memsw.limit_in_bytes"),
        "104857600"
    );
    assert_eq!(machine.read("a", "pids.max"), "9");
    let entered = ["cpu", "cpuacct", "freezer", "memory", "pids"];
    assert_eq!(
        confinement.groups,
        entered.map(|name| machine.path(name, "a"))
    );
    assert_eq!(confinement.memory, Some(machine.path("memory", "a")));
    assert_eq!(confinement.kill, Some(machine.path("freezer", "a")));
}

#[test]
fn a_task_is_limited_with_version_2() {
    let machine = FakeCgroupFs::new(true, &["a"]);
    let isolation = machine.isolation(&["--cgroups_enable_cfs"]);
    let given = grant("a", None, "cpus:0.5;mem:100", &[]);
    let confinement = begin(&isolation, &machine.shim("a"), &given);
    assert_eq!(machine.read("", "cpu.weight"), "400", "all tasks together");
    assert_eq!(
        machine.read("", "cgroup.subtree_control"),
        "+cpu +memory +pids"
    );
    assert_eq!(machine.read("a", "cpu.weight"), "50");
    assert_eq!(machine.read("a", "cpu.max"), "50000 100000");
    assert_eq!(machine.read("a", "memory.max"), "104857600");
    assert_eq!(machine.read("a", "memory.swap.max"), "0");
    assert_eq!(machine.read("a", "memory.oom.group"), "1");
    assert_eq!(machine.read("a", "pids.max"), "4096");
    assert_eq!(confinement.groups, [machine.path("", "a")]);
    assert_eq!(confinement.kill, Some(machine.path("", "a")));
}

#[test]
fn limits_of_tasks_may_be_infinite() {
    for unified in [false, true] {
        let machine = FakeCgroupFs::new(unified, &["a"]);
        let isolation = machine.isolation(&[]);
        let limits = [("cpus", 2.0), ("mem", f64::INFINITY)];
        let given = grant("a", None, "cpus:1;mem:100", &limits);
        begin(&isolation, &machine.shim("a"), &given);
        let (cpus, memory) = match unified {
            false => ("cpu.cfs_quota_us", "memory.limit_in_bytes"),
            true => ("cpu.max", "memory.max"),
        };
        assert!(machine.read("a", cpus).starts_with("200000"));
        let limit = machine.read("a", memory);
        assert!(["-1", "max"].contains(&limit.as_str()), "{limit}");
    }
}

#[test]
fn an_executor_gets_more_with_each_task_and_keeps_its_memory() {
    for unified in [false, true] {
        let machine = FakeCgroupFs::new(unified, &["e"]);
        let isolation = machine.isolation(&[]);
        let (shares, memory) = match unified {
            false => ("cpu.shares", "memory.limit_in_bytes"),
            true => ("cpu.weight", "memory.max"),
        };
        // A task may come before the process of its executor is made.
        isolation
            .add_grant(&grant("e", Some("t1"), "cpus:1;mem:100", &[]))
            .expect("nothing to write yet");
        let given = grant("e", None, "cpus:1;mem:50", &[]);
        begin(&isolation, &machine.shim("e"), &given);
        let megabytes = |n: u64| (n << 20).to_string();
        assert_eq!(machine.read("e", memory), megabytes(150));
        let two_cpus = machine.read("e", shares);
        isolation
            .add_grant(&grant("e", Some("t2"), "cpus:2;mem:200", &[]))
            .expect("a limit");
        assert_eq!(machine.read("e", memory), megabytes(350));
        isolation.release_container("t2");
        isolation
            .add_grant(&grant("e", Some("t3"), "mem:1", &[]))
            .expect("a limit");
        assert_eq!(machine.read("e", memory), megabytes(350), "never less");
        assert_eq!(machine.read("e", shares), two_cpus);
    }
}

#[test]
fn a_pod_shares_its_limit_among_groups_of_its_tasks() {
    for unified in [false, true] {
        let machine = FakeCgroupFs::new(unified, &["p", "p/a", "p/b"]);
        let isolation = machine.isolation(&[]);
        let memory = if unified {
            "memory.max"
        } else {
            "memory.limit_in_bytes"
        };
        isolation
            .add_grant(&grant("p", None, "cpus:0.1;mem:32", &[]))
            .expect("nothing to write yet");
        let untouched = machine.read("p/a", memory);
        let one = grant("p", Some("a"), "cpus:1;mem:100", &[]);
        let confinement = begin(&isolation, &machine.shim("p"), &one);
        assert!(confinement.groups.contains(&machine.path("memory", "p/a")));
        assert_eq!(confinement.memory, Some(machine.path("memory", "p")));
        let other = Grant {
            has_own_limits: true,
            ..grant("p", Some("b"), "cpus:1;mem:50", &[])
        };
        let confinement = begin(&isolation, &machine.shim("p"), &other);
        assert_eq!(confinement.memory, Some(machine.path("memory", "p/b")));
        assert_eq!(machine.read("p", memory), (182u64 << 20).to_string());
        assert_eq!(machine.read("p/a", memory), untouched);
        assert_eq!(machine.read("p/b", memory), (50u64 << 20).to_string());
    }
}

#[test]
fn containers_keep_their_groups_when_the_flags_change() {
    let machine = FakeCgroupFs::new(false, &["e", "x"]);
    let given = grant("e", None, "cpus:1;mem:50", &[]);
    let folder = machine.shim("e");
    begin(&machine.isolation(&[]), &folder, &given);
    let later = machine.isolation(&["--isolation=process"]);
    later.adopt(&folder, &given);
    later
        .add_grant(&grant("e", Some("t"), "mem:50", &[]))
        .expect("a limit");
    let limit = machine.read("e", "memory.limit_in_bytes");
    assert_eq!(limit, (100u64 << 20).to_string());
    let fresh = begin(&later, &machine.shim("x"), &grant("x", None, "mem:50", &[]));
    assert!(fresh.is_empty());
    drop(later);
    // The other way round: what was started without limits has none later.
    let limiting = machine.isolation(&[]);
    limiting.adopt(&machine.shim("x"), &grant("x", None, "mem:50", &[]));
    limiting
        .add_grant(&grant("x", Some("t"), "mem:50", &[]))
        .expect("nothing to write");
    assert!(
        machine
            .read("x", "memory.limit_in_bytes")
            .starts_with("9223")
    );
}

#[test]
fn usage_has_the_fields_of_mesos() {
    for unified in [false, true] {
        let machine = FakeCgroupFs::new(unified, &["a"]);
        let isolation = machine.isolation(&[]);
        let given = grant("a", None, "cpus:1;mem:100", &[("mem", 200.0)]);
        begin(&isolation, &machine.shim("a"), &given);
        let usage = isolation.usage(&given.cgroup_name).expect("it has groups");
        assert!(usage.cpus_user_time_secs > usage.cpus_system_time_secs);
        assert!(usage.cpus_system_time_secs > Some(0.0));
        assert_eq!(usage.mem_rss_bytes, Some(2000));
        assert_eq!(usage.mem_cache_bytes, Some(3000));
        assert_eq!(usage.mem_soft_limit_bytes, Some(100 << 20));
        assert_eq!(usage.mem_limit_bytes, Some(200 << 20));
        assert_eq!((usage.cpus_soft_limit, usage.cpus_limit), (Some(1.0), None));
        assert!(
            isolation
                .usage(&CgroupName::top_level("b".to_owned()))
                .is_none()
        );
        for _ in 0..2 {
            let used = isolation.usage_by_role()["eng"];
            assert!((used.cpu_seconds - 3.0).abs() < 1e-9, "{used:?}");
        }
    }
}

#[test]
fn what_cannot_be_written_is_named() {
    let machine = FakeCgroupFs::new(false, &["a"]);
    let isolation = machine.isolation(&[]);
    let file = machine.path("memory", "a").join("memory.limit_in_bytes");
    fs::remove_file(&file).expect("it is there");
    let given = grant("a", None, "cpus:1;mem:100", &[]);
    let begun = isolation.set_up_cgroups(&machine.shim("a"), &given, &mut Confinement::default());
    let error = format!("{:#}", begun.expect_err("no such file"));
    assert!(error.contains(file.to_str().expect("readable")), "{error}");
    assert!(error.contains("No such file"), "{error}");
}

#[test]
fn groups_of_any_process_are_found_where_the_kernel_shows_them() {
    let mount = tempfile::tempdir().expect("a folder");
    let memory = mount.path().join("memory");
    std::fs::create_dir(&memory).expect("a folder");
    std::fs::write(memory.join("cgroup.procs"), "").expect("a writable disk");
    let text = "5:cpu,cpuacct:/docker/c1\n4:memory:/docker/c1\n1:name=systemd:/\n0::/\n";
    let found = Cgroup::for_process(mount.path(), text);
    let group = found.memory.expect("it has one");
    let memory = memory.canonicalize().expect("it is there");
    assert_eq!(group.path, memory.join("docker/c1"));
    assert!(found.cpu.is_none(), "the machine has none");
}
