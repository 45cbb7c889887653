//! `GET /v1/enumerate` and `/v1/axfr` of Mesos-DNS. They are several times the size of the table, and so are written as
//! the client reads them.

use std::io::{self, BufWriter, Write};
use std::sync::Arc;

use axum::body::Body;
use axum::response::{IntoResponse as _, Response};
use bytes::Bytes;
use serde::Serializer as _;
use serde_json::{Serializer, json};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;

use super::context::{Context, JSON, SharedContext, Unavailable};
use crate::zone::{MAILBOX, MESOS, NAME_SERVER, REFRESH_SECONDS, Zone};

type Output = BufWriter<BodyWriter>;

pub(super) async fn enumerate(context: SharedContext) -> Result<Response, Unavailable> {
    streaming_response(&context, write_frameworks).await
}

pub(super) async fn axfr(context: SharedContext) -> Result<Response, Unavailable> {
    let ttl = context.state.flags.dns.dns_ttl;
    streaming_response(&context, move |zone, output| write_zone(zone, ttl, output)).await
}

/// Writes `{"frameworks": [{"name": …, "tasks": […]}]}`, which is `EnumerationData` in `records/generator.go` of
/// Mesos-DNS.
fn write_frameworks(zone: &Zone<'_>, output: &mut Output) -> io::Result<()> {
    let hosts = &zone.table.hosts;
    write!(output, r#"{{"frameworks":["#)?;
    for (position, framework) in hosts.frameworks().enumerate() {
        let domain = hosts.domain(framework);
        let tasks = zone.table.tasks.in_framework(&framework.id).map(|task| {
            let records = domain
                .as_ref()
                .map(|domain| zone.task_records(task, domain))
                .unwrap_or_default();
            json!({"name": task.spec.name, "id": task.id, "records": records})
        });
        write!(
            output,
            r#"{}{{"name":{},"tasks":"#,
            separator(position),
            json!(framework.name)
        )?;
        Serializer::new(&mut *output).collect_seq(tasks)?;
        write!(output, "}}")?;
    }
    write!(output, "]}}")
}

/// Writes the settings of the zone and `"Records": {"As": {NAME: [HOST]}, "AAAAs": …, "SRVs": …}`, which is `AXFR` in
/// `models/models.go` of Mesos-DNS.
fn write_zone(zone: &Zone<'_>, ttl: u32, output: &mut Output) -> io::Result<()> {
    let names = zone.all_names();
    write!(
        output,
        r#"{{"TTL":{ttl},"Serial":{},"RefreshSeconds":{REFRESH_SECONDS},"#,
        zone.serial()
    )?;
    write!(
        output,
        r#""Mname":"{NAME_SERVER}","Rname":"{MAILBOX}","Domain":"{MESOS}","Records":{{"#
    )?;
    for (position, rtype) in ["A", "AAAA", "SRV"].into_iter().enumerate() {
        let record_sets = names.iter().filter_map(|qualified| {
            let name = qualified.trim_end_matches('.');
            let records = zone.lookup(name);
            let hosts: Vec<_> = records
                .as_listed_records(name)
                .filter(|record| record.rtype == rtype)
                .map(|record| record.host)
                .collect();
            (!hosts.is_empty()).then_some((qualified, hosts))
        });
        write!(output, r#"{}"{rtype}s":"#, separator(position))?;
        Serializer::new(&mut *output).collect_map(record_sets)?;
    }
    write!(output, "}}}}")
}

fn separator(position: usize) -> &'static str {
    if position == 0 { "" } else { "," }
}

/// Runs `write` on a thread that may block, and returns a response whose body is its output.
async fn streaming_response(
    context: &Context,
    write: impl FnOnce(&Zone<'_>, &mut Output) -> io::Result<()> + Send + 'static,
) -> Result<Response, Unavailable> {
    let permit = Arc::clone(&context.listing_permits)
        .acquire_owned()
        .await
        .expect("it is never closed");
    let table = context.table()?;
    let state = Arc::clone(&context.state);
    let (sender, chunks) = mpsc::channel(1);
    tokio::task::spawn_blocking(move || {
        let mut output = BufWriter::new(BodyWriter(sender));
        let written = state.with_zone(&table, |zone| write(zone, &mut output));
        if let Err(error) = written.and_then(|()| output.flush()) {
            tracing::debug!(%error, "client disconnected during a listing");
        }
        drop(permit);
    });
    Ok((JSON, Body::from_stream(ReceiverStream::new(chunks))).into_response())
}

/// The body of a response, for a thread that may block.
struct BodyWriter(mpsc::Sender<io::Result<Bytes>>);

impl Write for BodyWriter {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = self.0.blocking_send(Ok(Bytes::copy_from_slice(bytes)));
        sent.map(|()| bytes.len())
            .map_err(|_| io::ErrorKind::BrokenPipe.into())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
