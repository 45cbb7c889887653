//! The series of apps and jobs at `/metrics/workloads`, of which a process names only so many.

use std::collections::BTreeMap;

/// The name under which the workloads beyond the bound are summed. They have no role.
pub const OTHER: &str = "other";

/// What a workload is.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum WorkloadKind {
    /// An app of the services framework.
    App,
    /// A job, with all its runs.
    Job,
}

/// An app or a job.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct Workload {
    /// Which of the two it is.
    pub kind: WorkloadKind,
    /// Its id.
    pub name: String,
    /// The role of its owner.
    pub role: String,
}

/// The values of one workload at a scrape, or the sums of the unnamed ones of a kind.
#[derive(Debug, Clone, PartialEq)]
pub struct WorkloadRow<const C: usize, const G: usize> {
    /// Its labels.
    pub workload: Workload,
    /// What was [added](WorkloadTable::add).
    pub counters: [f64; C],
    /// What the scrape has measured.
    pub gauges: [f64; G],
    /// The number of workloads in a sum; 0 for a named one.
    pub n_unnamed: usize,
}

/// `C` counters for each workload. One that has a name keeps it until it ends, so that no series flickers.
#[derive(Debug)]
pub struct WorkloadTable<const C: usize> {
    named_max: usize,
    named: BTreeMap<Workload, [f64; C]>,
    /// They outlast their workloads, since a counter must not fall.
    other: BTreeMap<WorkloadKind, [f64; C]>,
}

impl<const C: usize> WorkloadTable<C> {
    /// An empty table.
    #[must_use]
    pub const fn new(named_max: usize) -> Self {
        Self {
            named_max,
            named: BTreeMap::new(),
            other: BTreeMap::new(),
        }
    }

    /// Forgets all counts.
    pub fn clear(&mut self) {
        *self = Self::new(self.named_max);
    }

    /// Raises one counter.
    pub fn add(&mut self, workload: &Workload, counter: usize, amount: f64) {
        self.admit(workload);
        let counters = match self.named.get_mut(workload) {
            Some(own) => own,
            None => self.other.entry(workload.kind).or_insert([0.0; C]),
        };
        counters[counter] += amount;
    }

    fn admit(&mut self, workload: &Workload) {
        if self.named.len() < self.named_max && !self.named.contains_key(workload) {
            self.named.insert(workload.clone(), [0.0; C]);
        }
    }

    /// The rows for one reader. `present` has all workloads that exist, with their gauges if the reader may see them. The
    /// sums are left out unless it may see all that are in them now.
    pub fn rows<const G: usize>(
        &mut self,
        present: BTreeMap<Workload, Option<[f64; G]>>,
    ) -> Vec<WorkloadRow<C, G>> {
        self.named.retain(|it, _| present.contains_key(it));
        let mut rows = Vec::new();
        let mut unnamed = BTreeMap::<_, Vec<_>>::new();
        for (workload, gauges) in present {
            self.admit(&workload);
            match self.named.get(&workload) {
                Some(counters) => rows.extend(gauges.map(|gauges| WorkloadRow {
                    counters: *counters,
                    workload,
                    gauges,
                    n_unnamed: 0,
                })),
                None => unnamed.entry(workload.kind).or_default().push(gauges),
            }
        }
        rows.extend(unnamed.into_iter().filter_map(|(kind, members)| {
            let members = members.into_iter().collect::<Option<Vec<_>>>()?;
            Some(WorkloadRow {
                workload: Workload {
                    kind,
                    name: OTHER.to_owned(),
                    role: String::new(),
                },
                counters: self.other.get(&kind).copied().unwrap_or([0.0; C]),
                gauges: std::array::from_fn(|n| members.iter().map(|it| it[n]).sum()),
                n_unnamed: members.len(),
            })
        }));
        rows
    }
}

impl<const C: usize, const G: usize> WorkloadRow<C, G> {
    /// Its name and its role.
    #[must_use]
    pub fn labels(&self) -> [&str; 2] {
        [&self.workload.name, &self.workload.role]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn app(name: &str) -> Workload {
        Workload {
            kind: WorkloadKind::App,
            name: name.to_owned(),
            role: "shop".to_owned(),
        }
    }

    /// Each row as `NAME COUNTER GAUGE N_UNNAMED`. Names in capitals are hidden from the reader.
    fn scrape(table: &mut WorkloadTable<1>, names: &str) -> Vec<String> {
        let present = names.split(' ').map(|it| {
            let name = it.to_lowercase();
            (app(&name), (name == it).then_some([1.0]))
        });
        let rows = table.rows(present.collect()).into_iter();
        rows.map(|it| {
            let name = it.workload.name;
            format!(
                "{name} {} {} {}",
                it.counters[0], it.gauges[0], it.n_unnamed
            )
        })
        .collect()
    }

    #[test]
    fn named_workloads_keep_their_names_and_the_sum_of_the_rest_never_falls() {
        let mut table = WorkloadTable::new(1);
        assert_eq!(scrape(&mut table, "c"), ["c 0 1 0"]);
        for name in ["a", "b", "c"] {
            table.add(&app(name), 0, 1.0);
        }
        assert_eq!(scrape(&mut table, "a b c"), ["c 1 1 0", "other 2 2 2"]);
        assert_eq!(scrape(&mut table, "a b"), ["a 0 1 0", "other 2 1 1"]);
    }

    #[test]
    fn a_reader_gets_nothing_of_a_hidden_workload_and_displaces_none() {
        let mut table = WorkloadTable::new(1);
        assert_eq!(scrape(&mut table, "A b"), ["other 0 1 1"]);
        assert_eq!(scrape(&mut table, "a b C"), ["a 0 1 0"]);
    }
}
