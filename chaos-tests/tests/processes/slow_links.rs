//! Test of agents behind a link on which one message takes longer than the ping timeout of 6 s.

use futures::{StreamExt as _, stream};
use prost::Message as _;
use regency_chaos_tests::cluster::{Cluster, Member};
use regency_chaos_tests::ledger::Ledger;
use regency_chaos_tests::scheduler::Scheduler;
use regency_client::v1::{AgentInfo, TaskState};
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_rpc::{ChannelSettings, agent_channel};
use regency_testkit::Proxy;
use regency_testkit::wait::{PATIENCE, eventually};
use rpc::agent_attachment_client::AgentAttachmentClient;
use rpc::agent_message::Message as ToMaster;
use rpc::master_message::Message as ToAgent;

const BYTES_PER_SECOND: u32 = 100_000;

fn payload(seconds: usize) -> impl Iterator<Item = u8> {
    std::iter::repeat_n(7, seconds * BYTES_PER_SECOND as usize)
}

/// An agent that begins a long message and answers no ping. A silent one would get at most four of them.
async fn upload_during_five_pings(link: &Proxy) {
    let info = AgentInfo {
        hostname: "uploader".to_owned(),
        resources: vec![regency_client::scalar("cpus", 1.0)],
        ..AgentInfo::default()
    };
    let attach = ToMaster::Attach(rpc::Attach {
        epoch: vec![1_u8; 16].into(),
        boot_id: vec![1_u8; 16].into(),
        agent_info: info.encode_to_vec().into(),
        address: "127.0.0.1:0".to_owned(),
        version: env!("CARGO_PKG_VERSION").to_owned(),
        ..rpc::Attach::default()
    });
    let large = ToMaster::ExecutorMessage(rpc::ExecutorMessage {
        data: payload(30).collect(),
        ..rpc::ExecutorMessage::default()
    });
    let messages = [attach, large].map(|it| rpc::AgentMessage { message: Some(it) });
    let channel = agent_channel(&link.address().to_string(), &ChannelSettings::default());
    let mut client = AgentAttachmentClient::new(channel.expect("an address"));
    let answer = client
        .attach(stream::iter(messages).chain(stream::pending()))
        .await;
    let mut inbound = answer.expect("a response").into_inner();
    let mut n_pings = 0;
    while n_pings < 5 {
        let received = inbound.message().await.expect("no failure");
        match received.expect("the stream stays open").message {
            Some(ToAgent::Ping(_)) => n_pings += 1,
            Some(ToAgent::Refused(refused)) => panic!("{refused:?}"),
            _ => {}
        }
    }
}

#[tokio::test]
async fn a_long_transfer_in_either_direction_ends_no_attachment() {
    let dir = tempfile::tempdir().expect("a directory");
    let ledger = Ledger::new(dir.path());
    let mut cluster = Cluster::start(&["--masters", "1", "--agents", "1"]).await;
    let mut link = None;
    cluster.kill(Member::Agent(1)).await;
    cluster.restart_with(Member::Agent(1), |argv| {
        let flag = argv.iter().position(|arg| arg == "--master");
        let master = &mut argv[flag.expect("--master") + 1];
        let proxy = Proxy::start(master.parse().expect("one address")).expect("a port");
        *master = proxy.address().to_string();
        link = Some(proxy);
    });
    let link = link.expect("the agent was started");
    let log_path = cluster.info(Member::Agent(1)).log.clone();
    eventually(async || {
        assert!(link.carried_bytes() > 0);
        assert_eq!(cluster.leader().await.agents_attached, 1);
    })
    .await;
    let mut scheduler = Scheduler::start("slow", &cluster.masters()).await;
    let offer = scheduler.take_offer().await;
    let mut task = ledger.short_task("large").on(&offer);
    task.data = Some(payload(8).collect());

    link.throttle(BYTES_PER_SECOND);
    scheduler.launch(offer.id.clone(), vec![task]).await;
    let upload = tokio::time::timeout(PATIENCE, upload_during_five_pings(&link));
    upload.await.expect("pings");

    scheduler
        .until_all_are(TaskState::TaskFinished, &["large"])
        .await;
    let log = std::fs::read_to_string(log_path).expect("a log");
    assert!(!log.contains("detached"), "{log}");
}
