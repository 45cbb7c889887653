package regency.driver;

import java.io.IOException;
import java.util.ArrayDeque;
import java.util.Deque;
import java.util.HashMap;
import java.util.List;
import java.util.Map;

/** Sends the calls of a framework in their order, each until it is answered. Consecutive acknowledgements overlap. */
final class Caller implements Runnable {
    static final String PATH = "/api/v1/scheduler";
    private static final Http.Patience ANSWER_PATIENCE = Http.Patience.of(5_000);
    private static final int OK = 200;
    private static final int ACCEPTED = 202;
    private static final int FORBIDDEN = 403;
    /** The answer of masters, with 403, when they have lost a stream that looks sound from here. */
    private static final String NOT_SUBSCRIBED = "is not subscribed";

    private final Session session;
    private final Map<String, String> headers;
    private final Callbacks callbacks;
    private final Backoff backoff = new Backoff(5, 500);

    Caller(Session session, Map<String, String> headers, Callbacks callbacks) {
        this.session = session;
        this.headers = headers;
        this.callbacks = callbacks;
    }

    @Override
    public void run() {
        try {
            for (Live live = session.awaitCall(); live != null; live = session.awaitCall()) {
                send(live, session.nextCalls());
            }
        } catch (InterruptedException e) {
            Log.LOG.warning("interrupted; calls that are not answered yet are lost");
        } finally {
            session.end();
            callbacks.add(Event.of(Event.END, null));
        }
    }

    private void send(Live live, List<Call> calls) throws InterruptedException {
        Map<String, String> all = new HashMap<>(headers);
        all.put("Mesos-Stream-Id", live.streamId);
        Deque<Http> awaited = new ArrayDeque<>();
        String reason = null;
        try {
            for (Call call : calls) {
                awaited.add(live.calls(awaited.size(), ANSWER_PATIENCE));
                awaited.getLast().send("POST", PATH, all, call.encode(live.frameworkId));
            }
            for (Call call : calls) {
                Http.Answer answer = awaited.element().answer();
                String text = answer.text();
                awaited.remove();
                if (!settle(live, call, answer.status, text)) {
                    reason = answer.status + " " + text;
                }
            }
        } catch (IOException e) {
            // An answer that comes late must not be taken for that of the next call.
            awaited.forEach(Http::close);
            reason = Failures.reason(e);
        }
        if (reason == null) {
            backoff.reset();
            return;
        }
        // It does not lead any more, has no quorum, or the answer was lost: masters recognise a call that they know.
        Log.LOG.fine("sending " + calls.get(0).type + " to " + live.address + " again: " + reason);
        session.pause(live, backoff.next());
    }

    /** Acts on an answer; false if the call must be sent again. */
    private boolean settle(Live live, Call call, int status, String text) {
        if (status == OK || status == ACCEPTED) {
            call.accepted.run();
            session.answered(call);
            return true;
        }
        if (status == FORBIDDEN && text.contains(NOT_SUBSCRIBED)) {
            live.close();
        } else if (status >= 400 && status < 500 && session.isLive(live)) {
            session.answered(call);
            callbacks.refused(call, "master " + live.address + " refused " + call.type + ": " + status + " " + text);
            return true;
        }
        return false;
    }
}
