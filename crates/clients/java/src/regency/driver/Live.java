package regency.driver;

import java.io.Closeable;
import java.io.IOException;

/** One subscription, and the connections that belong to it. */
final class Live implements Closeable {
    /** The leader's {@code host:port}. */
    final String address;
    /** What calls must carry in {@code Mesos-Stream-Id}. */
    final String streamId;
    /** An encoded {@code FrameworkID}. */
    final byte[] frameworkId;
    /** How many calls the framework had made when this subscription began. */
    final long callsBefore;

    private final Http events;
    private final SocketGroup sockets = new SocketGroup();
    /** Used only by the thread that sends calls. */
    private final Http[] calls = new Http[Session.OVERLAPPING_CALLS_MAX];

    Live(String address, String streamId, byte[] frameworkId, long callsBefore, Http events) {
        this.address = address;
        this.streamId = streamId;
        this.frameworkId = frameworkId;
        this.callsBefore = callsBefore;
        this.events = events;
    }

    /** One of the connections for calls; opened when there is none. */
    Http calls(int number, Http.Patience patience) throws IOException {
        if (calls[number] == null || calls[number].isClosed()) {
            calls[number] = events.another(patience, sockets.create());
        }
        return calls[number];
    }

    /** Ends what is read and sent; whoever does it gets an {@link IOException}. */
    @Override
    public void close() {
        events.close();
        sockets.close();
    }
}
