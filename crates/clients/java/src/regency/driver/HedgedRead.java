package regency.driver;

import java.io.IOException;
import java.net.Socket;
import java.util.ArrayList;
import java.util.List;
import java.util.TreeSet;
import java.util.concurrent.TimeUnit;
import java.util.function.Predicate;

/** A read at the first of some servers, and at all of them when that fails or is silent for 200 ms. */
final class HedgedRead<T> {
    private static final long DELAY_MS = 200;

    interface Read<T> {
        T from(String address, Socket unconnected) throws IOException;
    }

    private final Read<T> read;
    private final Predicate<T> isPreferred;
    private final List<T> results = new ArrayList<>();
    private final TreeSet<String> failures = new TreeSet<>();
    private int running;

    /** A result that is not preferred waits 200 ms for one that is. */
    HedgedRead(Read<T> read, Predicate<T> isPreferred) {
        this.read = read;
        this.isPreferred = isPreferred;
    }

    /** @throws IOException with all failures, if there is no result */
    synchronized T first(List<String> addresses, long timeoutMs) throws IOException, InterruptedException {
        try (SocketGroup sockets = new SocketGroup()) {
            start(addresses.get(0), sockets.create());
            if (!await(isPreferred, DELAY_MS)) {
                // A silent first address is asked again: a load balancer passes that to another server.
                for (String address : addresses.subList(running > 0 ? 0 : 1, addresses.size())) {
                    start(address, sockets.create());
                }
            }
            if (!await(any -> true, timeoutMs)) {
                if (running > 0) {
                    failures.add(String.join(",", addresses) + " (no answer within " + timeoutMs + " ms)");
                }
                throw new IOException(String.join(", ", failures));
            }
            await(isPreferred, DELAY_MS);
            return results.stream().filter(isPreferred).findFirst().orElse(results.get(0));
        }
    }

    private boolean await(Predicate<T> isWanted, long ms) throws InterruptedException {
        long deadline = System.nanoTime() + TimeUnit.MILLISECONDS.toNanos(ms);
        while (results.stream().noneMatch(isWanted)) {
            long left = deadline - System.nanoTime();
            if (running == 0 || left <= 0) {
                return false;
            }
            TimeUnit.NANOSECONDS.timedWait(this, left);
        }
        return true;
    }

    private void start(String address, Socket socket) {
        running++;
        Framework.startThread("probe", () -> {
            try {
                T result = read.from(address, socket);
                finish(() -> results.add(result));
            } catch (IOException | IllegalArgumentException e) {
                finish(() -> failures.add(address + " (" + Failures.reason(e) + ")"));
            }
        });
    }

    private synchronized void finish(Runnable record) {
        record.run();
        running--;
        notifyAll();
    }
}
