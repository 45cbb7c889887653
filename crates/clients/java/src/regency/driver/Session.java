package regency.driver;

import java.util.ArrayDeque;
import java.util.ArrayList;
import java.util.Collections;
import java.util.Deque;
import java.util.List;
import java.util.Map;
import java.util.concurrent.CountDownLatch;
import java.util.concurrent.TimeUnit;
import java.util.function.Function;

/** What the threads of a driver share: the subscription, and the calls that are not answered yet. */
final class Session {
    /** Acknowledgements that are sent together, so that the masters commit them together. */
    static final int OVERLAPPING_CALLS_MAX = 16;
    /** How long a driver that was stopped goes on, so that the masters learn of its last calls. */
    private static final long STOP_MS = 10_000;
    /** How many offers are remembered as used. More can hardly be outstanding when a subscription is lost. */
    private static final int OFFERS_USED_MAX = 50_000;

    private final Deque<Call> waiting = new ArrayDeque<>();
    private final Map<String, Boolean> offersUsed = new Recent<>(OFFERS_USED_MAX);
    private final CountDownLatch ended = new CountDownLatch(1);
    private long callsMade;
    private long callsAnswered;
    /** Null while there is no subscription. */
    private Live live;
    /** The connection that is being subscribed on. */
    private Http opening;
    /** Empty until the first subscription of a framework without an id. */
    private byte[] frameworkId;
    private boolean refused;
    private boolean stopping;
    private boolean over;
    private long stopBy;

    Session(byte[] frameworkId) {
        this.frameworkId = frameworkId;
    }

    /** Takes a call, to be sent after those before it. */
    synchronized void call(Call call) {
        if (!stopping) {
            add(call);
        }
    }

    private void add(Call call) {
        waiting.add(call);
        callsMade++;
        for (String offer : call.offers) {
            offersUsed.put(offer, true);
        }
        notifyAll();
    }

    synchronized byte[] frameworkId() {
        return frameworkId;
    }

    /** Notes a connection that is about to subscribe; false if there must be no subscription any more. */
    synchronized boolean open(Http connection) {
        opening = connection;
        return !over;
    }

    /** Begins a subscription. */
    synchronized Live up(String address, String streamId, byte[] id, Http events) {
        frameworkId = id;
        live = new Live(address, streamId, id, callsMade, events);
        notifyAll();
        return live;
    }

    /** Ends the subscription, if there is one. */
    synchronized void down() {
        if (live != null) {
            live.close();
            live = null;
            notifyAll();
        }
    }

    /** There will be no subscription any more: a master said so. */
    synchronized void refuse() {
        down();
        refused = true;
        notifyAll();
    }

    synchronized boolean isLive(Live subscription) {
        return live == subscription;
    }

    /** The subscription to send the next call on; null when nothing will be sent any more. */
    synchronized Live awaitCall() throws InterruptedException {
        while (true) {
            if (stopping) {
                boolean late = System.nanoTime() - stopBy >= 0;
                if (waiting.isEmpty() || refused || late || frameworkId.length == 0) {
                    return null;
                }
            }
            if (live != null && !waiting.isEmpty()) {
                return live;
            }
            // Woken by each change, but for the deadline.
            wait(stopping ? 100 : 0);
        }
    }

    /** The oldest call without an answer, or the acknowledgements that are next. Those do not depend on each other. */
    synchronized List<Call> nextCalls() {
        List<Call> calls = new ArrayList<>();
        for (Call call : waiting) {
            if (call.type != Call.Type.ACKNOWLEDGE || calls.size() == OVERLAPPING_CALLS_MAX) {
                break;
            }
            calls.add(call);
        }
        return calls.isEmpty() ? Collections.singletonList(waiting.element()) : calls;
    }

    /** One of {@link #nextCalls} has its answer. */
    synchronized void answered(Call call) {
        waiting.remove(call);
        callsAnswered++;
        notifyAll();
    }

    /** Waits before a call is sent again, but not beyond a change of the subscription. */
    synchronized void pause(Live subscription, long ms) throws InterruptedException {
        if (live == subscription) {
            wait(ms);
        }
    }

    /**
     * Waits until all calls are answered that were made before a subscription began, and says whether it is still
     * there.
     */
    synchronized boolean awaitEarlierCalls(Live subscription) throws InterruptedException {
        while (live == subscription && !stopping && callsAnswered < subscription.callsBefore) {
            wait();
        }
        return live == subscription && !stopping;
    }

    /** Those of some offers that no call has used. */
    synchronized <T> List<T> unused(List<T> offers, Function<T, String> id) {
        List<T> unused = new ArrayList<>();
        for (T offer : offers) {
            if (!offersUsed.containsKey(id.apply(offer))) {
                unused.add(offer);
            }
        }
        return unused;
    }

    /** Whether there must be no callbacks any more; calls may still be on their way. */
    synchronized boolean isStopping() {
        return stopping;
    }

    /** Whether nothing is sent any more. */
    synchronized boolean isOver() {
        return over;
    }

    /** Lets calls that were made be sent, for a limited time, and then ends everything. */
    synchronized void stop(boolean teardown) {
        if (stopping) {
            return;
        }
        if (teardown && frameworkId.length > 0) {
            add(new Call(Call.Type.TEARDOWN, new Wire()));
        }
        stopping = true;
        stopBy = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(STOP_MS);
        notifyAll();
    }

    /** Closes all connections. */
    void end() {
        synchronized (this) {
            over = true;
            down();
            if (opening != null) {
                opening.close();
            }
        }
        ended.countDown();
    }

    /** Waits for the end after {@link #stop}. */
    void awaitEnd() throws InterruptedException {
        ended.await();
    }

    /** Waits for the end as long as a stop may take. */
    void awaitStop() throws InterruptedException {
        ended.await(STOP_MS, TimeUnit.MILLISECONDS);
    }
}
