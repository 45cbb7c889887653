//! The stream to whichever master leads.
//!
//! Tries the masters in turn until one of them keeps the stream, and does so again when it ends. What
//! keeps the agent from attaching is logged, see `search`.
//! A master that does not lead names the leader, which is tried next. Whether a stream stands is
//! decided by the machine behind [`Event`]; here only addresses, delays and bytes are known.

mod search;

use std::collections::VecDeque;
use std::time::{Duration, Instant};

use regency_agent_core::StreamNo;
use regency_rpc::ChannelSettings;
use regency_rpc::proto::regency::agent::v1 as rpc;
use regency_rpc::proto::regency::agent::v1::agent_attachment_client::AgentAttachmentClient;
use regency_rpc::proto::regency::agent::v1::master_message::Message;
use regency_rpc::proto::regency::agent::v1::refused::Reason;
use regency_runtime::Backoff;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use search::{Failure, Search};

/// Shortest wait between two rounds over the masters.
const BACKOFF_FIRST: Duration = Duration::from_millis(50);
/// How long a master may take to answer an attachment before the next one is tried. A leader
/// answers a known agent at once and a new one after a commit, any other master at once.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);
/// Messages to the master that may wait; more of them means that it does not read.
const OUTBOUND_MAX: usize = 256;
/// Follow this many "ask that one instead" before waiting: right after an election masters may
/// name each other in a circle.
const REDIRECTS_MAX: usize = 3;

/// What happens on a stream.
#[derive(Debug)]
pub(crate) enum Event {
    /// A stream is about to be opened; what is sent goes here.
    Opened(StreamNo, mpsc::Sender<rpc::AgentMessage>),
    /// The master said something.
    Said(StreamNo, rpc::MasterMessage),
    /// The stream ended.
    Closed(StreamNo),
}

/// Leave a stream.
#[derive(Debug)]
pub(crate) struct Leave {
    pub(crate) stream: StreamNo,
    pub(crate) why: String,
    /// "host:port" to try first.
    pub(crate) hint: Option<String>,
}

/// How one attempt ended.
#[derive(Default)]
struct Attempt {
    /// The master had said that the attachment stands.
    stood: bool,
    /// The master said that it does not lead.
    follows: bool,
    why: Option<String>,
    hint: Option<String>,
}

impl Attempt {
    fn leave(&mut self, leave: Option<Leave>) {
        if let Some(leave) = leave {
            self.why = Some(leave.why);
            self.hint = leave.hint;
        }
    }
}

/// Keeps a stream to the leader until nobody listens to `events` any more.
pub(crate) async fn keep_attached(
    masters: Vec<String>,
    settings: ChannelSettings,
    backoff_max: Duration,
    events: mpsc::Sender<Event>,
    mut leaves: mpsc::Receiver<Leave>,
) {
    let mut backoff = Backoff::new(BACKOFF_FIRST, backoff_max);
    let mut order: VecDeque<String> = masters.into();
    let mut last_stream = StreamNo(0);
    let mut search = Search::begin(Instant::now());
    while !events.is_closed() {
        for _ in 0..order.len() {
            let Some(address) = order.pop_front() else {
                return;
            };
            // Whoever was just tried is the last one to be tried again.
            order.push_back(address.clone());
            let mut next = Some(address);
            let mut n_redirects = 0;
            let mut stood = false;
            while let Some(address) = next.take() {
                last_stream = StreamNo(last_stream.0 + 1);
                let attempt = attempt(
                    &address,
                    &settings,
                    last_stream,
                    &events,
                    &mut leaves,
                    &mut search,
                )
                .await;
                stood = attempt.stood;
                let why = attempt.why.unwrap_or_else(|| "the stream ended".to_owned());
                if stood {
                    tracing::info!(master = address, why, "detached");
                    search = search.again(Instant::now());
                } else {
                    let follows = attempt.follows;
                    search.failed(&address, Failure { why, follows });
                }
                if !stood && n_redirects < REDIRECTS_MAX {
                    next = attempt.hint;
                    n_redirects += 1;
                }
            }
            if stood {
                // What ended was a leader's stream: the search begins anew.
                backoff.reset();
                break;
            }
        }
        search.end_round(Instant::now());
        backoff.wait().await;
    }
}

async fn attempt(
    address: &str,
    settings: &ChannelSettings,
    stream: StreamNo,
    events: &mpsc::Sender<Event>,
    leaves: &mut mpsc::Receiver<Leave>,
    search: &mut Search,
) -> Attempt {
    let mut attempt = Attempt::default();
    let (outbound, inbound) = mpsc::channel(OUTBOUND_MAX);
    // The first message must wait in the channel already: a master answers nothing before it.
    if events.send(Event::Opened(stream, outbound)).await.is_err() {
        return attempt;
    }
    let talk = talk(
        (address, settings),
        stream,
        inbound,
        events,
        leaves,
        &mut attempt,
        search,
    );
    if let Err(error) = talk.await {
        attempt.why = Some(error);
    }
    // The driver is gone when this fails.
    let _ = events.send(Event::Closed(stream)).await;
    attempt
}

async fn talk(
    (address, settings): (&str, &ChannelSettings),
    stream: StreamNo,
    outbound: mpsc::Receiver<rpc::AgentMessage>,
    events: &mpsc::Sender<Event>,
    leaves: &mut mpsc::Receiver<Leave>,
    attempt: &mut Attempt,
    search: &mut Search,
) -> Result<(), String> {
    let channel = regency_rpc::channel(address, settings).map_err(|error| error.to_string())?;
    let mut client = AgentAttachmentClient::new(channel)
        .max_decoding_message_size(regency_rpc::MESSAGE_BYTES_MAX)
        .max_encoding_message_size(regency_rpc::MESSAGE_BYTES_MAX);
    let answer = async {
        let answer = client
            .attach(ReceiverStream::new(outbound))
            .await
            .map_err(|status| search::explain(&status))?;
        search::check_grpc(answer.metadata())?;
        let mut inbound = answer.into_inner();
        let first = inbound
            .message()
            .await
            .map_err(|status| search::explain(&status))?;
        Ok::<_, String>((inbound, first))
    };
    let (mut inbound, mut message) = tokio::select! {
        answer = tokio::time::timeout(ANSWER_TIMEOUT, answer) => match answer {
            Ok(answer) => answer?,
            Err(_) => return Err(format!("no answer within {ANSWER_TIMEOUT:?}")),
        },
        leave = left(stream, leaves) => {
            attempt.leave(leave);
            return Ok(());
        }
    };
    while let Some(said) = message {
        let stands = matches!(said.message, Some(Message::Attached(_)));
        if let Some(Message::Refused(refused)) = &said.message {
            attempt.follows = refused.reason() == Reason::NotLeader;
            attempt.why = Some(refused.message.clone());
        }
        if events.send(Event::Said(stream, said)).await.is_err() {
            return Ok(());
        }
        if stands && !attempt.stood {
            attempt.stood = true;
            search.attached(address);
        }
        tokio::select! {
            // What the master said before the stream was left is of no interest any more.
            biased;
            leave = left(stream, leaves) => {
                attempt.leave(leave);
                return Ok(());
            }
            next = inbound.message() => {
                message = next.map_err(|status| search::explain(&status))?;
            }
        }
    }
    // A refusal ends the stream; who leads instead is told by what the refusal led to.
    attempt.leave(left_behind(stream, leaves).await);
    Ok(())
}

/// Returns when `stream` is to be left.
async fn left(stream: StreamNo, leaves: &mut mpsc::Receiver<Leave>) -> Option<Leave> {
    loop {
        match leaves.recv().await {
            Some(leave) if leave.stream == stream => return Some(leave),
            // Of a stream that ended by itself in the meantime.
            Some(_) => {}
            None => return None,
        }
    }
}

/// The driver answers a refusal with a [`Leave`]; it may still be under way when the stream ends.
async fn left_behind(stream: StreamNo, leaves: &mut mpsc::Receiver<Leave>) -> Option<Leave> {
    const UNDER_WAY: Duration = Duration::from_millis(100);
    tokio::time::timeout(UNDER_WAY, left(stream, leaves))
        .await
        .ok()
        .flatten()
}
