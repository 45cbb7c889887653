package regency.driver;

import java.io.IOException;
import java.util.ArrayList;
import java.util.Collection;
import java.util.Collections;
import java.util.List;
import java.util.Map;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.locks.Lock;
import java.util.concurrent.locks.ReentrantLock;
import java.util.logging.Level;
import org.apache.mesos.Protos.ExecutorID;
import org.apache.mesos.Protos.Filters;
import org.apache.mesos.Protos.FrameworkID;
import org.apache.mesos.Protos.MasterInfo;
import org.apache.mesos.Protos.Offer;
import org.apache.mesos.Protos.OfferID;
import org.apache.mesos.Protos.SlaveID;
import org.apache.mesos.Protos.TaskInfo;
import org.apache.mesos.Protos.TaskState;
import org.apache.mesos.Protos.TaskStatus;
import org.apache.mesos.Scheduler;
import org.apache.mesos.SchedulerDriver;

/** Calls the scheduler, one event after the other. */
final class Callbacks implements Runnable {
    /** How many tasks are remembered with their agents. */
    private static final int TASKS_MAX = 50_000;

    private final Scheduler scheduler;
    private final SchedulerDriver driver;
    private final Session session;
    private final boolean acknowledges;
    /** Unbounded, as in libmesos: the end of the stream must be noticed while a callback takes long. */
    private final BlockingQueue<Event> events = new LinkedBlockingQueue<>();
    private final Map<String, SlaveID> agents = Collections.synchronizedMap(new Recent<>(TASKS_MAX));
    private final Lock errorCallback = new ReentrantLock();
    private boolean registered;

    Callbacks(Scheduler scheduler, SchedulerDriver driver, Session session, boolean acknowledges) {
        this.scheduler = scheduler;
        this.driver = driver;
        this.session = session;
        this.acknowledges = acknowledges;
    }

    void add(Event event) {
        events.add(event);
    }

    /** Notes where a task is, for updates that do not say so. */
    void taskIsOn(String task, SlaveID agent) {
        agents.put(task, agent);
    }

    /** A master will never accept this call. Of its tasks nobody else would tell, and its offers would be kept. */
    void refused(Call call, String reason) {
        Log.LOG.warning(reason);
        if (call.type != Call.Type.ACCEPT) {
            return;
        }
        for (TaskInfo task : call.tasks) {
            TaskStatus status = TaskStatus.newBuilder()
                    .setTaskId(task.getTaskId())
                    .setSlaveId(task.getSlaveId())
                    .setState(TaskState.TASK_ERROR)
                    .setSource(TaskStatus.Source.SOURCE_MASTER)
                    .setReason(TaskStatus.Reason.REASON_TASK_INVALID)
                    .setMessage(reason)
                    .build();
            Wire update = new Wire().bytes(1, status.toByteArray());
            add(new Event(Event.UPDATE, new Fields(update.toBytes()), null));
        }
        Collection<OfferID> offers = new ArrayList<>();
        for (String offer : call.offers) {
            offers.add(OfferID.newBuilder().setValue(offer).build());
        }
        session.call(Call.decline(offers, Filters.getDefaultInstance()));
    }

    @Override
    public void run() {
        try {
            for (Event event = events.take(); event.type != Event.END; event = events.take()) {
                // After a stop there are no callbacks any more.
                if (!session.isStopping()) {
                    deliver(event);
                }
            }
        } catch (InterruptedException e) {
            driver.abort();
        }
    }

    private void deliver(Event event) throws InterruptedException {
        try {
            call(event);
        } catch (InterruptedException e) {
            throw e;
        } catch (Throwable e) { // As libmesos: whatever a callback throws ends the driver, and nothing else.
            Log.LOG.log(Level.SEVERE, "exception in a callback of the scheduler; aborting the driver", e);
            driver.abort();
        }
    }

    private void call(Event event) throws IOException, InterruptedException {
        Fields part = event.part;
        switch (event.type) {
            case Event.SUBSCRIBED:
                subscribed(FrameworkID.parseFrom(part.bytes(1)), part);
                break;
            case Event.DISCONNECTED:
                scheduler.disconnected(driver);
                break;
            case Event.OFFERS:
                offers(event.live, part);
                break;
            case Event.RESCIND:
                scheduler.offerRescinded(driver, OfferID.parseFrom(part.bytes(1)));
                break;
            case Event.UPDATE:
                update(part.bytes(1));
                break;
            case Event.MESSAGE:
                scheduler.frameworkMessage(
                        driver, ExecutorID.parseFrom(part.bytes(2)), SlaveID.parseFrom(part.bytes(1)), part.bytes(3));
                break;
            case Event.FAILURE:
                failure(part);
                break;
            case Event.ERROR:
                error(part.text(1));
                break;
            default:
                // HEARTBEAT, and events that schedulers of this interface know nothing of.
                break;
        }
    }

    private void error(String message) {
        errorCallback.lock();
        try {
            driver.abort();
            scheduler.error(driver, message);
        } finally {
            errorCallback.unlock();
        }
    }

    /**
     * Waits for a callback that is reporting an error, since most programs exit when the driver has ended. In libmesos
     * the abort that ends a join is queued behind that callback (src/sched/sched.cpp).
     */
    void awaitErrorCallback() throws InterruptedException {
        errorCallback.lockInterruptibly();
        errorCallback.unlock();
    }

    private void subscribed(FrameworkID id, Fields part) throws IOException {
        MasterInfo master = part.has(3) ? MasterInfo.parseFrom(part.bytes(3)) : MasterInfo.getDefaultInstance();
        if (registered) {
            scheduler.reregistered(driver, master);
        } else {
            registered = true;
            scheduler.registered(driver, id, master);
        }
    }

    /**
     * Gives the scheduler offers, but not those that it has used: a new leader offers again what a call names whose
     * answer was lost. That call is answered first.
     */
    private void offers(Live live, Fields part) throws IOException, InterruptedException {
        if (!session.awaitEarlierCalls(live)) {
            // The next subscription begins with all offers that are still valid.
            return;
        }
        List<Offer> offers = new ArrayList<>();
        for (byte[] offer : part.all(1)) {
            offers.add(Offer.parseFrom(offer));
        }
        List<Offer> unused = session.unused(offers, offer -> offer.getId().getValue());
        if (!unused.isEmpty()) {
            scheduler.resourceOffers(driver, unused);
        }
    }

    private void update(byte[] encoded) throws IOException {
        TaskStatus status = TaskStatus.parseFrom(encoded);
        String task = status.getTaskId().getValue();
        if (status.hasSlaveId()) {
            taskIsOn(task, status.getSlaveId());
        } else if (agents.containsKey(task)) {
            // Spark looks for the agent of each update, and fails when there is none.
            status = status.toBuilder().setSlaveId(agents.get(task)).build();
        }
        scheduler.statusUpdate(driver, status);
        if (acknowledges) {
            acknowledge(encoded);
        }
    }

    /** Acknowledges an update, if it must be. */
    void acknowledge(byte[] encodedStatus) {
        Fields status = new Fields(encodedStatus);
        byte[] uuid = status.bytes(11);
        if (uuid.length > 0 && status.has(5)) {
            Wire acknowledge = new Wire().bytes(1, status.bytes(5)).bytes(2, status.bytes(1)).bytes(3, uuid);
            session.call(new Call(Call.Type.ACKNOWLEDGE, acknowledge));
        }
    }

    private void failure(Fields part) throws IOException {
        SlaveID agent = SlaveID.parseFrom(part.bytes(1));
        if (part.has(2)) {
            scheduler.executorLost(driver, ExecutorID.parseFrom(part.bytes(2)), agent, (int) part.number(3));
        } else {
            scheduler.slaveLost(driver, agent);
        }
    }
}
