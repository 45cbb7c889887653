//! Tests of fair allocation: the order and timing of offers, and dominant resource fairness.
//!
//! Tests of offers between two allocation intervals set the interval to an hour.

use regency_chaos_tests::cluster::Cluster;
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::v1::{Filters, Offer};
use regency_client::{Event, Events, Framework, TaskBuilder};
use regency_testkit::wait::until_true;
use tokio::sync::watch;

const NO_INTERVAL: &str = "--master-flag=--allocation-interval=1h";

fn refuse(seconds: f64) -> Option<Filters> {
    Some(Filters {
        refuse_seconds: Some(seconds),
    })
}

fn connect(name: &str, masters: &[String]) -> (Framework, Events) {
    Framework::builder(name)
        .masters(masters.iter().cloned())
        .role("chaos")
        .connect()
        .expect("good addresses")
}

/// Declines everything, and would take it again immediately.
async fn decline_everything(framework: Framework, mut events: Events) {
    loop {
        if let Event::Offers(offers) = events.next().await.expect("the framework lives") {
            let ids = offers.into_iter().map(|offer| offer.id);
            let declined = framework.decline(ids, refuse(0.0)).await;
            declined.expect("an answer");
        }
    }
}

#[tokio::test]
async fn a_framework_that_declines_everything_does_not_starve_others() {
    const N_TASKS: usize = 12;
    let cluster = Cluster::start(&["--masters", "1", "--agents", "2", NO_INTERVAL]).await;
    let masters = cluster.masters();
    // By name it would come first among equals, and it never has a share.
    let (framework, events) = connect("a", &masters);
    let decliner = tokio::spawn(decline_everything(framework, events));
    let mut scheduler = Scheduler::start("b", &masters).await;
    for n in 0..N_TASKS {
        let offer = scheduler.take_offer().await;
        let task = TaskBuilder::shell(format!("t{n}"), "sleep 1000");
        let task = task.cpus(0.25).mem_mb(32.0).on(&offer);
        scheduler.launch(offer.id.clone(), vec![task]).await;
    }
    scheduler
        .until("all tasks are known", |s| s.updates.len() == N_TASKS)
        .await;
    decliner.abort();
}

#[tokio::test]
async fn offers_follow_a_revive_and_declined_resources_go_to_a_waiting_framework() {
    let cluster = Cluster::start(&["--masters", "1", "--agents", "1", NO_INTERVAL]).await;
    let masters = cluster.masters();
    let mut first = Scheduler::start("first", &masters).await;
    let offer = first.take_offer().await;
    let mut second = Scheduler::start("second", &masters).await;
    // What an ACCEPT leaves goes to the one that has nothing.
    let task = TaskBuilder::shell("t", "sleep 1000").cpus(1.0).mem_mb(32.0);
    let launched = vec![task.on(&offer)];
    first.launch(offer.id.clone(), launched).await;
    let offer = second.take_offer().await;
    // What a DECLINE gives back goes to the other one, though its share is larger.
    let declined = second.framework.decline([offer.id], refuse(0.0)).await;
    declined.expect("an answer");
    let offer = first.take_offer().await;
    let declined = first.framework.decline([offer.id], refuse(3600.0)).await;
    declined.expect("an answer");
    // Both declined. Without REVIVE one would wait for the interval, the other one for its filter.
    first.framework.suppress(&[]).await.expect("an answer");
    second.framework.suppress(&[]).await.expect("an answer");
    first.framework.revive(&[]).await.expect("an answer");
    let offer = first.take_offer().await;
    let declined = first.framework.decline([offer.id], refuse(3600.0)).await;
    declined.expect("an answer");
    second.framework.revive(&[]).await.expect("an answer");
    second.take_offer().await;
}

/// Launches one task with each offer that has room for it, and publishes the number of launched tasks.
async fn one_task_per_offer(
    framework: Framework,
    mut events: Events,
    (cpus, mem_mb): (f64, f64),
    launched: watch::Sender<usize>,
) {
    let scalar = |offer: &Offer, name: &str| -> f64 {
        let its = offer.resources.iter().filter(|r| r.name == name);
        its.filter_map(|r| r.scalar.as_ref()).map(|s| s.value).sum()
    };
    loop {
        let Event::Offers(offers) = events.next().await.expect("the framework lives") else {
            continue;
        };
        for offer in offers {
            let fits = scalar(&offer, "cpus") >= cpus && scalar(&offer, "mem") >= mem_mb;
            let answered = if fits {
                let n = *launched.borrow();
                let task = TaskBuilder::shell(format!("t{n}"), "sleep 1000");
                let task = task.cpus(cpus).mem_mb(mem_mb).on(&offer);
                launched.send_replace(n + 1);
                framework.launch([offer.id], [task], refuse(0.0)).await
            } else {
                framework.decline([offer.id], refuse(0.0)).await
            };
            answered.expect("an answer");
        }
    }
}

/// The example of the paper on dominant resource fairness: of 9 cpus and 18 GB, a framework with tasks of 1 cpu and
/// 4 GB gets three, one with tasks of 3 cpus and 1 GB gets two.
#[tokio::test]
async fn shares_are_those_of_the_paper() {
    for allocator in ["fair", "drf", "HierarchicalDRF"] {
        let cluster = Cluster::start(&[
            "--masters=1",
            "--agents=1",
            "--agent-resources=cpus:9;mem:18432",
            "--master-flag=--allocation-interval=100ms",
            &format!("--master-flag=--allocator={allocator}"),
        ])
        .await;
        let masters = cluster.masters();
        // A third framework holds all resources until both have subscribed.
        let mut holder = Scheduler::start("holder", &masters).await;
        let held = holder.take_offer().await;
        let mut frameworks = Vec::new();
        let mut launched = Vec::new();
        for (name, task) in [("a", (1.0, 4096.0)), ("b", (3.0, 1024.0))] {
            let (framework, mut events) = connect(name, &masters);
            while framework.id().is_none() {
                events.next().await.expect("the framework lives");
            }
            let (sender, receiver) = watch::channel(0);
            let answers = one_task_per_offer(framework, events, task, sender);
            frameworks.push(tokio::spawn(answers));
            launched.push(receiver);
        }
        let n_launched = || -> Vec<usize> { launched.iter().map(|n| *n.borrow()).collect() };
        holder.framework.suppress(&[]).await.expect("an answer");
        let declined = holder.framework.decline([held.id], refuse(3600.0)).await;
        declined.expect("an answer");
        until_true("as many tasks as fit", || {
            n_launched().iter().sum::<usize>() == 5
        })
        .await;
        assert_eq!(n_launched(), [3, 2], "with --allocator={allocator}");
        for framework in frameworks {
            assert!(!framework.is_finished(), "it got answers to all calls");
            framework.abort();
        }
    }
}
