package regency.driver;

import java.io.Closeable;
import java.io.IOException;
import java.net.Socket;
import java.util.HashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;

/**
 * The watch for a newer leader of the same cluster, since a frozen one keeps its connections. Each other master holds a
 * request for its status until the term changes.
 */
final class TermWatch implements Closeable {
    /** A master that redirects has done so by then. */
    private static final long DELAY_MS = 100;
    /** Masters hold a request for 20 seconds. */
    private static final Http.Patience POLL_PATIENCE = Http.Patience.of(25_000);
    /** For a master that is down, or holds no requests. */
    private static final long POLL_INTERVAL_MS = 500;
    private static final long REFUSED_INTERVAL_MS = 2_000;
    /** A held request would report a change of members only after 20 seconds, and those that are asked may be gone. */
    private static final long MEMBERS_INTERVAL_MS = 5_000;
    private static final int WATCHED_MAX = 32;

    private final Connector connector;
    private final ClusterView cluster;
    private final MasterStatus origin;
    private final String current;
    private final SocketGroup sockets = new SocketGroup();
    private final CountDownLatch closed = new CountDownLatch(1);
    private final Set<String> watched = new HashSet<>();
    private long namedTerm;
    private volatile MasterStatus successor;

    /** {@code current} is the master that returned {@code origin}, or one that it redirected to. */
    TermWatch(Connector connector, ClusterView cluster, MasterStatus origin, String current) {
        this.connector = connector;
        this.cluster = cluster;
        this.origin = origin;
        this.current = current;
        namedTerm = origin.term;
    }

    /** A socket that is closed when there is a newer leader. */
    Socket socket() throws IOException {
        return sockets.create();
    }

    /** The status of the newer leader, or null. */
    MasterStatus successor() {
        return successor;
    }

    void start() {
        watch(cluster.addresses());
        if (!origin.cluster.isEmpty()) {
            Framework.startThread("members", this::refreshMembers);
        }
    }

    private void refreshMembers() {
        try {
            while (!closed.await(MEMBERS_INTERVAL_MS, TimeUnit.MILLISECONDS)) {
                try (Http http = new Http(current, connector, POLL_PATIENCE, sockets.create())) {
                    MasterStatus status = MasterStatus.request(http, current, "");
                    if (status.cluster.equals(origin.cluster)) {
                        updateMembers(status);
                    }
                } catch (IOException | IllegalArgumentException e) {
                    Log.LOG.fine("cannot read the members from " + current + ": " + Failures.reason(e));
                }
            }
        } catch (InterruptedException e) {
            Log.LOG.warning("interrupted; new members are no longer watched for a new leader");
        }
    }

    private synchronized void updateMembers(MasterStatus status) {
        cluster.observe(status);
        watched.retainAll(cluster.addresses());
        watch(status.members);
    }

    private synchronized boolean isWatched(String address) {
        return watched.contains(address);
    }

    private synchronized void watch(List<String> addresses) {
        for (String address : addresses) {
            // An address that no member has may be a load balancer, and lead to other masters.
            boolean isCurrent = address.equals(current) && origin.members.contains(address);
            if (!isCurrent && !origin.cluster.isEmpty() && watched.size() < WATCHED_MAX && watched.add(address)) {
                Framework.startThread("watch", () -> poll(address, origin.term, true));
            }
        }
    }

    private void poll(String address, long firstTerm, boolean repeats) {
        long afterTerm = firstTerm;
        long pauseMs = repeats ? DELAY_MS : 0;
        try {
            while (!closed.await(pauseMs, TimeUnit.MILLISECONDS)) {
                long begun = System.nanoTime();
                pauseMs = POLL_INTERVAL_MS;
                try (Http http = new Http(address, connector, POLL_PATIENCE, sockets.create())) {
                    MasterStatus status = MasterStatus.request(http, address, "?after_term=" + afterTerm);
                    if (!status.cluster.equals(origin.cluster)) {
                        pauseMs = REFUSED_INTERVAL_MS;
                    } else if (observe(status)) {
                        afterTerm = Math.max(afterTerm, status.term);
                    }
                } catch (IOException | IllegalArgumentException e) {
                    Log.LOG.fine("cannot watch " + address + ": " + Failures.reason(e));
                }
                if (!repeats || !isWatched(address)) {
                    return;
                }
                pauseMs -= TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - begun);
            }
        } catch (InterruptedException e) {
            Log.LOG.warning("interrupted; " + address + " is no longer watched for a new leader");
        }
    }

    /** Returns whether the status names a leader. Only that leader's own status ends the watch. */
    private synchronized boolean observe(MasterStatus status) {
        boolean isCurrent = current.equals(origin.address)
                ? status.node.equals(origin.node)
                : current.equals(status.address) || current.equals(status.leader);
        if (status.serving && status.term > origin.term && !isCurrent) {
            successor = status;
            close();
        } else if (!status.leader.isEmpty() && status.term > namedTerm) {
            namedTerm = status.term;
            // The standing request to that master may be paused, or on a dead connection.
            Framework.startThread("watch", () -> poll(status.leader, status.term - 1, false));
        }
        watch(status.members);
        return !status.leader.isEmpty();
    }

    @Override
    public void close() {
        closed.countDown();
        sockets.close();
    }
}
