package regency.driver;

import java.io.DataInputStream;
import java.io.EOFException;
import java.io.IOException;
import java.util.List;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/** Finds the leader, subscribes, and reads events until the stream breaks; then again. */
final class Subscriber implements Runnable {
    /** Masters that have no leader keep a subscription waiting for five seconds at most. */
    private static final long SUBSCRIBE_TIMEOUT_MS = 6_000;
    /** Wait for further masters after one has responded: the rest may be frozen. */
    private static final long NEXT_MASTER_TIMEOUT_MS = 500;
    private static final int REDIRECTS_MAX = 3;
    /** When the master does not say how often it sends a heartbeat. */
    private static final double HEARTBEAT_SECONDS = 15;
    private static final int HEARTBEATS_MISSED_MAX = 3;
    private static final int EVENT_BYTES_MAX = 256 * 1024 * 1024;
    private static final int LENGTH_DIGITS_MAX = 10;

    private final Masters masters;
    private final Session session;
    private final Callbacks callbacks;
    private final Map<String, String> headers;
    private final Description description;
    private final Backoff backoff = new Backoff(10, 500);
    private final Failures failures = new Failures();
    private final ClusterView cluster;
    /** The leader that ended the last attempt or subscription; null if none did. */
    private MasterStatus successor;

    Subscriber(
            Masters masters,
            Session session,
            Callbacks callbacks,
            Map<String, String> headers,
            Description description) {
        this.masters = masters;
        this.cluster = new ClusterView(masters.connector);
        this.session = session;
        this.callbacks = callbacks;
        this.headers = headers;
        this.description = description;
    }

    /** The framework is not wanted, or not any more. */
    private static final class RefusedException extends Exception {
        private static final long serialVersionUID = 1;

        RefusedException(String message) {
            super(message);
        }
    }

    @Override
    public void run() {
        try {
            while (!session.isOver()) {
                if (!askAll()) {
                    failures.report();
                }
                Thread.sleep(backoff.next());
            }
        } catch (RefusedException e) {
            session.refuse();
            callbacks.add(Event.error(e.getMessage()));
        } catch (InterruptedException e) {
            session.refuse();
            callbacks.add(Event.error("the driver was interrupted"));
        }
    }

    /** Tries masters until one gives a subscription, and returns whether there was one when that is over. */
    private boolean askAll() throws RefusedException, InterruptedException {
        if (successor != null) {
            return trySubscribe(cluster.observe(successor));
        }
        try {
            cluster.configure(masters.addresses());
        } catch (IOException e) {
            failures.add(e.getMessage());
        }
        List<String> candidates = cluster.addresses();
        long timeoutMs = SUBSCRIBE_TIMEOUT_MS;
        try {
            while (!candidates.isEmpty() && successor == null && !session.isOver()) {
                MasterStatus status = cluster.firstResponse(candidates, timeoutMs);
                if (trySubscribe(status)) {
                    return true;
                }
                candidates.remove(status.address);
                timeoutMs = NEXT_MASTER_TIMEOUT_MS;
            }
        } catch (IOException e) {
            failures.add(e.getMessage());
        }
        return false;
    }

    private boolean trySubscribe(MasterStatus candidate) throws RefusedException {
        try {
            return subscribe(candidate);
        } catch (IOException | IllegalArgumentException e) { // The latter from an address that is none.
            failures.add(candidate.address + " (" + Failures.reason(e) + ")");
            return false;
        }
    }

    /** Subscribes at a master or where it redirects to; returns whether there was a subscription, when it is over. */
    private boolean subscribe(MasterStatus candidate) throws IOException, RefusedException {
        String address = candidate.address;
        for (int redirects = 0; redirects <= REDIRECTS_MAX; redirects++) {
            TermWatch watch = new TermWatch(masters.connector, cluster, candidate, address);
            watch.start();
            Stream stream = new Stream(address, watch, !candidate.cluster.isEmpty());
            try (Http http = new Http(address, masters.connector, stream, watch.socket())) {
                if (!session.open(http)) {
                    return false;
                }
                Http.Answer answer = http.request("POST", Caller.PATH, headers, call());
                if (answer.status == 200) {
                    return stream.read(http, answer);
                }
                if (answer.status != 307) {
                    String text = answer.status + " " + answer.text();
                    if (answer.status >= 400 && answer.status < 500) {
                        throw new RefusedException("master " + address + " refused the framework: " + text);
                    }
                    throw new IOException(text);
                }
                address = redirected(answer.header("location"));
            } catch (IOException e) {
                if (address.equals(candidate.address)) {
                    throw e;
                }
                throw new IOException("redirects to " + address + ": " + Failures.reason(e), e);
            } finally {
                watch.close();
                successor = watch.successor();
            }
        }
        throw new IOException("too many redirects");
    }

    private byte[] call() {
        byte[] id = session.frameworkId();
        return new Call(Call.Type.SUBSCRIBE, description.toPart(id)).encode(id);
    }

    /** The {@code host:port} of a location such as {@code //host:port/path}. */
    private static String redirected(String location) throws IOException {
        String[] parts = location.split("/", 4);
        if (parts.length < 3 || !parts[1].isEmpty() || parts[2].isEmpty()) {
            throw new IOException("redirects to '" + location + "', which is no master");
        }
        return parts[2];
    }

    /** The events of one subscription. */
    private final class Stream implements Http.Patience {
        private final String address;
        private final TermWatch watch;
        private final boolean hasStatus;
        private Live live;
        private long silenceMaxMs = SUBSCRIBE_TIMEOUT_MS;
        private int turn;

        Stream(String address, TermWatch watch, boolean hasStatus) {
            this.address = address;
            this.watch = watch;
            this.hasStatus = hasStatus;
        }

        /** Reads until the stream breaks; returns whether it ever began. */
        boolean read(Http http, Http.Answer answer) throws IOException, RefusedException {
            String streamId = answer.header("mesos-stream-id");
            DataInputStream in = new DataInputStream(answer.body);
            try {
                while (true) {
                    Event event = Event.decode(record(in), live);
                    if (event.type == Event.ERROR) {
                        throw new RefusedException(event.part.text(1));
                    }
                    if (live == null && event.type != Event.SUBSCRIBED) {
                        throw new IOException("the stream does not begin with SUBSCRIBED");
                    }
                    if (event.type == Event.SUBSCRIBED) {
                        live = session.up(address, streamId, event.part.bytes(1), http);
                        begin(event.part);
                        event = new Event(event.type, event.part, live);
                    }
                    callbacks.add(event);
                }
            } catch (IOException | IllegalArgumentException e) {
                if (live == null) {
                    throw e instanceof IOException ? (IOException) e : new IOException(e.getMessage(), e);
                }
                if (!session.isStopping()) {
                    MasterStatus newer = watch.successor();
                    String reason = newer == null ? e.getMessage() : newer.address + " is the leader now";
                    Log.LOG.info("subscription at " + address + " lost: " + reason);
                    callbacks.add(Event.of(Event.DISCONNECTED, live));
                }
                return true;
            } finally {
                session.down();
            }
        }

        private void begin(Fields subscribed) {
            double seconds = subscribed.real(2) > 0 ? subscribed.real(2) : HEARTBEAT_SECONDS;
            silenceMaxMs = (long) (seconds * HEARTBEATS_MISSED_MAX * TimeUnit.SECONDS.toMillis(1));
            failures.reset();
            backoff.reset();
            Log.LOG.info("subscribed at " + address + " as framework " + new Fields(subscribed.bytes(1)).text(1));
        }

        /** One record: its length in decimal digits, a line feed, and its bytes. */
        private byte[] record(DataInputStream in) throws IOException {
            long length = 0;
            for (int digits = 0; ; digits++) {
                int next = in.read();
                if (next == '\n' && digits > 0) {
                    break;
                }
                if (next < 0) {
                    throw new EOFException("connection lost");
                }
                if (next < '0' || next > '9' || digits == LENGTH_DIGITS_MAX) {
                    throw new IOException("the stream of events is garbled");
                }
                length = 10 * length + next - '0';
            }
            if (length > EVENT_BYTES_MAX) {
                throw new IOException("an event has " + length + " bytes; at most " + EVENT_BYTES_MAX + " are read");
            }
            byte[] record = new byte[(int) length];
            in.readFully(record);
            return record;
        }

        /** Leaves a master that is silent for too long, or that ZooKeeper no longer names. */
        @Override
        public void silentFor(long ms) throws IOException {
            if (ms >= silenceMaxMs) {
                throw new IOException("nothing received for " + TimeUnit.MILLISECONDS.toSeconds(ms) + " s");
            }
            if (live != null && !hasStatus && masters.isReplaced(address, turn++)) {
                throw new IOException("another master is the leader now");
            }
        }
    }
}
