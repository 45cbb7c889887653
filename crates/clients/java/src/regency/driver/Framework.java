package regency.driver;

import java.util.Collection;
import java.util.HashMap;
import java.util.Map;
import org.apache.mesos.Protos.FrameworkInfo;
import org.apache.mesos.Protos.SlaveID;
import org.apache.mesos.Protos.TaskStatus;
import org.apache.mesos.Scheduler;
import org.apache.mesos.SchedulerDriver;

/**
 * A framework at the masters, with three threads: one reads events, one calls the scheduler, one sends the calls of
 * the framework. They are daemons, so that a program ends with its main thread.
 *
 * <p>Only {@link #awaitEnd} waits for a callback: schedulers call the driver while they hold their own locks.
 */
public final class Framework {
    private final Session session;
    private final Callbacks callbacks;
    private final Description description;
    private final Subscriber subscriber;
    private final Caller caller;

    /** Prepares a framework. */
    public Framework(
            SchedulerDriver driver,
            Scheduler scheduler,
            Masters masters,
            FrameworkInfo info,
            Collection<String> suppressedRoles,
            boolean implicitAcknowledgements) {
        Map<String, String> headers = new HashMap<>();
        headers.put("Content-Type", "application/x-protobuf");
        headers.put("Accept", "application/x-protobuf");
        session = new Session(info.hasId() ? info.getId().toByteArray() : new byte[0]);
        callbacks = new Callbacks(scheduler, driver, session, implicitAcknowledgements);
        description = new Description(info.toByteArray(), suppressedRoles, new byte[0]);
        subscriber = new Subscriber(masters, session, callbacks, headers, description);
        caller = new Caller(session, headers, callbacks);
    }

    /** Subscribes, and goes on until {@link #stop}. */
    public void start() {
        startThread("events", subscriber);
        startThread("callbacks", callbacks);
        startThread("calls", caller);
    }

    static void startThread(String name, Runnable work) {
        Thread thread = new Thread(work, "mesos-driver-" + name);
        thread.setDaemon(true);
        thread.start();
    }

    /** Sends a call as soon as there is a subscription, and after those before it. */
    public void call(Call call) {
        call.tasks.forEach(task -> callbacks.taskIsOn(task.getTaskId().getValue(), task.getSlaveId()));
        session.call(call);
    }

    /** Requests the states of tasks; of all running ones if none is given. */
    public void reconcile(Collection<TaskStatus> tasks) {
        Wire part = new Wire();
        for (TaskStatus task : tasks) {
            Wire one = new Wire().bytes(1, task.getTaskId().toByteArray());
            if (task.hasSlaveId()) {
                SlaveID agent = task.getSlaveId();
                one.bytes(2, agent.toByteArray());
                callbacks.taskIsOn(task.getTaskId().getValue(), agent);
            }
            part.part(1, one);
        }
        session.call(new Call(Call.Type.RECONCILE, part));
    }

    /** Acknowledges an update, if it needs that. */
    public void acknowledge(TaskStatus status) {
        callbacks.acknowledge(status.toByteArray());
    }

    /** Requests offers again for some roles, or for all if none is given. */
    public void revive(Collection<String> roles) {
        session.call(new Call(Call.Type.REVIVE, new Wire().texts(1, roles), () -> description.revive(roles)));
    }

    /** Wants no offers for some roles, or for all if none is given. */
    public void suppress(Collection<String> roles) {
        session.call(new Call(Call.Type.SUPPRESS, new Wire().texts(1, roles), () -> description.suppress(roles)));
    }

    /**
     * Says all of the framework again. {@code constraints} are encoded; empty for none.
     *
     * @throws IllegalStateException if the framework has no id yet
     */
    public void update(FrameworkInfo info, Collection<String> suppressedRoles, byte[] constraints) {
        byte[] id = session.frameworkId();
        if (id.length == 0) {
            throw new IllegalStateException("the framework can be updated when it is registered, not before");
        }
        Description updated = new Description(info.toByteArray(), suppressedRoles, constraints);
        session.call(new Call(Call.Type.UPDATE_FRAMEWORK, updated.toPart(id), () -> description.replace(updated)));
    }

    /**
     * Ends callbacks at once, and the subscription when the calls made so far are answered.
     *
     * @param teardown whether the framework is removed, and its tasks are killed
     */
    public void stop(boolean teardown) {
        session.stop(teardown);
    }

    /** Waits until a stop is complete, for some seconds at most: there may be no master to tell. */
    public void awaitStop() throws InterruptedException {
        session.awaitStop();
    }

    /** Waits until somebody stops it, and until the scheduler has handled an error that did so. */
    public void awaitEnd() throws InterruptedException {
        session.awaitEnd();
        callbacks.awaitErrorCallback();
    }
}
