import java.util.Arrays;
import java.util.Base64;
import java.util.Collections;
import java.util.List;
import org.apache.mesos.MesosSchedulerDriver;
import org.apache.mesos.Protos;
import org.apache.mesos.Protos.FrameworkInfo;
import org.apache.mesos.Protos.Status;
import org.apache.mesos.SchedulerDriver;
import org.apache.mesos.v1.Protos.AgentID;
import org.apache.mesos.v1.Protos.ExecutorID;
import org.apache.mesos.v1.Protos.FrameworkID;
import org.apache.mesos.v1.Protos.MasterInfo;
import org.apache.mesos.v1.Protos.Offer;
import org.apache.mesos.v1.Protos.OfferID;
import org.apache.mesos.v1.Protos.TaskID;
import org.apache.mesos.v1.Protos.TaskState;
import org.apache.mesos.v1.Protos.TaskStatus;
import org.apache.mesos.v1.scheduler.Protos.Call;
import org.apache.mesos.v1.scheduler.Protos.Event;

/** The driver against a master that loses answers, refuses calls, and does all else that real ones rarely do. */
public final class DriverTest {
    private static final FrameworkInfo INFO = FrameworkInfo.newBuilder().setUser("").setName("test").build();

    private DriverTest() {}

    private interface Test {
        void run() throws Exception;
    }

    public static void main(String[] args) throws Exception {
        test("a call without an answer is sent again before offers are delivered", DriverTest::lostAnswer);
        test("updates are acknowledged after the callback, and name their agent", DriverTest::updates);
        test("whoever acknowledges itself is not helped", DriverTest::explicitAcknowledgements);
        test("acknowledgements overlap, and the next call waits for all", DriverTest::overlappingAcknowledgements);
        test("a call that is refused is the end of its tasks, and gives the offers back", DriverTest::refusedCall);
        test("a follower redirects, and what breaks does not matter", DriverTest::redirect);
        test("frozen masters are left for a newer leader of the same cluster", DriverTest::frozenMasters);
        test("a master that joins later is watched too", DriverTest::newMember);
        test("a framework that is refused is told why", DriverTest::refusedFramework);
        test("join returns only after the callback for an error", DriverTest::joinAfterError);
        test("an exception in a callback aborts the driver", DriverTest::exception);
        test("masters that cannot be are an error", DriverTest::invalidMasters);
        test("all other calls and events arrive", DriverTest::theRest);
    }

    private static void test(String name, Test test) throws Exception {
        test.run();
        System.out.println("ok: " + name);
    }

    private static void check(Object actual, Object expected) {
        if (!expected.equals(actual)) {
            throw new AssertionError("expected " + expected + ", not " + actual);
        }
    }

    private static Event subscribed(String master) {
        MasterInfo info =
                MasterInfo.newBuilder().setId("m").setIp(1).setPort(1).setHostname(master).build();
        Event.Subscribed subscribed = Event.Subscribed.newBuilder()
                .setFrameworkId(FrameworkID.newBuilder().setValue("f-1"))
                .setMasterInfo(info)
                .build();
        return Event.newBuilder().setType(Event.Type.SUBSCRIBED).setSubscribed(subscribed).build();
    }

    private static Event offers(String... ids) {
        Event.Offers.Builder offers = Event.Offers.newBuilder();
        for (String id : ids) {
            offers.addOffers(Offer.newBuilder()
                    .setId(OfferID.newBuilder().setValue(id))
                    .setFrameworkId(FrameworkID.newBuilder().setValue("f-1"))
                    .setAgentId(AgentID.newBuilder().setValue("a-1"))
                    .setHostname("h"));
        }
        return Event.newBuilder().setType(Event.Type.OFFERS).setOffers(offers).build();
    }

    private static List<Protos.OfferID> ids(String id) {
        return Collections.singletonList(Protos.OfferID.newBuilder().setValue(id).build());
    }

    private static List<Protos.TaskInfo> task(String id) {
        return Collections.singletonList(Protos.TaskInfo.newBuilder()
                .setName(id)
                .setTaskId(Protos.TaskID.newBuilder().setValue(id))
                .setSlaveId(Protos.SlaveID.newBuilder().setValue("a-1"))
                .build());
    }

    /** A driver that has its first offer. */
    private static final class Begun {
        final FakeMaster master = new FakeMaster();
        final Recorder scheduler = new Recorder();
        final MesosSchedulerDriver driver;
        final FakeMaster.Request stream;

        Begun(boolean implicitAcknowledgements) throws Exception {
            driver = new MesosSchedulerDriver(scheduler, INFO, master.address, implicitAcknowledgements);
            check(driver.start(), Status.DRIVER_RUNNING);
            stream = master.next(Call.Type.SUBSCRIBE);
            check(stream.call.hasFrameworkId(), false);
            check(stream.call.getSubscribe().getFrameworkInfo().getUser(), System.getProperty("user.name"));
            stream.stream("s-1", subscribed("first"), offers("o-1"));
            scheduler.expect("registered f-1 at first");
            scheduler.expect("offers o-1");
        }

        /** Stops the driver, which waits for the answer. */
        void end() throws Exception {
            Thread stop = new Thread(() -> check(driver.stop(), Status.DRIVER_STOPPED));
            stop.start();
            master.next(Call.Type.TEARDOWN).accepted();
            stop.join();
            check(driver.join(), Status.DRIVER_STOPPED);
            check(driver.reviveOffers(), Status.DRIVER_STOPPED);
            scheduler.expectNothing();
        }
    }

    private static void lostAnswer() throws Exception {
        Begun begun = new Begun(true);
        begun.driver.launchTasks(ids("o-1"), task("t-1"));
        FakeMaster.Request lost = begun.master.next(Call.Type.ACCEPT);
        check(lost.headers.get("mesos-stream-id"), "s-1");
        begun.master.lostStreams.add("s-1");
        begun.stream.drop();
        lost.drop();

        FakeMaster.Request stream = begun.master.next(Call.Type.SUBSCRIBE);
        check(stream.call.getFrameworkId().getValue(), "f-1");
        check(stream.call.getSubscribe().getFrameworkInfo().getId().getValue(), "f-1");
        stream.stream("s-2", subscribed("second"), offers("o-1", "o-2"), offers("o-1"), offers("o-3"));
        FakeMaster.Request again = begun.master.next(Call.Type.ACCEPT);
        check(again.call, lost.call);
        check(again.headers.get("mesos-stream-id"), "s-2");
        begun.scheduler.expect("disconnected");
        begun.scheduler.expect("reregistered at second");
        // A driver that does not wait for the answer has the time to show it.
        Thread.sleep(300);
        begun.scheduler.expectNothing();
        again.accepted();
        begun.scheduler.expect("offers o-2");
        begun.scheduler.expect("offers o-3");
        begun.end();
    }

    private static Event update(String task, TaskState state, boolean whole) {
        TaskStatus.Builder status =
                TaskStatus.newBuilder().setTaskId(TaskID.newBuilder().setValue(task)).setState(state);
        if (whole) {
            AgentID agent = AgentID.newBuilder().setValue("a-1").build();
            // The encoded id has 16 bytes. The class for bytes is not named: copies of Mesos have different ones.
            TaskID bytes = TaskID.newBuilder().setValue("0123456789abcd").build();
            status.setAgentId(agent).setUuid(bytes.toByteString());
        }
        return Event.newBuilder()
                .setType(Event.Type.UPDATE)
                .setUpdate(Event.Update.newBuilder().setStatus(status))
                .build();
    }

    private static void updates() throws Exception {
        Begun begun = new Begun(true);
        begun.driver.launchTasks(ids("o-1").get(0), task("t-1"));
        begun.master.next(Call.Type.ACCEPT).accepted();
        begun.stream.send(update("t-1", TaskState.TASK_RUNNING, true));
        begun.scheduler.expect("TASK_RUNNING t-1 on a-1");
        FakeMaster.Request acknowledge = begun.master.next(Call.Type.ACKNOWLEDGE);
        acknowledge.accepted();
        check(acknowledge.call.getAcknowledge().getUuid().size(), 16);
        check(acknowledge.call.getAcknowledge().getAgentId().getValue(), "a-1");
        check(acknowledge.call.getAcknowledge().getTaskId().getValue(), "t-1");
        begun.stream.send(update("t-1", TaskState.TASK_LOST, false));
        begun.scheduler.expect("TASK_LOST t-1 on a-1");
        begun.end();
    }

    private static void explicitAcknowledgements() throws Exception {
        Begun begun = new Begun(false);
        begun.stream.send(update("t-1", TaskState.TASK_RUNNING, true));
        begun.scheduler.expect("TASK_RUNNING t-1 on a-1");
        begun.driver.reviveOffers();
        begun.master.next(Call.Type.REVIVE).accepted();
        byte[] status = update("t-1", TaskState.TASK_RUNNING, true).getUpdate().getStatus().toByteArray();
        begun.driver.acknowledgeStatusUpdate(Protos.TaskStatus.parseFrom(status));
        begun.master.next(Call.Type.ACKNOWLEDGE).accepted();
        begun.end();
    }

    private static void overlappingAcknowledgements() throws Exception {
        Begun begun = new Begun(false);
        begun.driver.reviveOffers();
        FakeMaster.Request earlier = begun.master.next(Call.Type.REVIVE);
        for (String task : Arrays.asList("t-1", "t-2")) {
            byte[] status = update(task, TaskState.TASK_FINISHED, true).getUpdate().getStatus().toByteArray();
            begun.driver.acknowledgeStatusUpdate(Protos.TaskStatus.parseFrom(status));
        }
        begun.driver.launchTasks(ids("o-1"), task("t-1"));
        earlier.accepted();
        FakeMaster.Request failing = begun.master.next(Call.Type.ACKNOWLEDGE);
        begun.master.next(Call.Type.ACKNOWLEDGE).accepted();
        failing.answer("503 Service Unavailable", "no quorum");
        FakeMaster.Request again = begun.master.next(Call.Type.ACKNOWLEDGE);
        check(again.call, failing.call);
        again.accepted();
        begun.master.next(Call.Type.ACCEPT).accepted();
        begun.end();
    }

    private static void refusedCall() throws Exception {
        Begun begun = new Begun(true);
        begun.driver.launchTasks(ids("o-1"), task("t-1"));
        begun.master.next(Call.Type.ACCEPT).answer("503 Service Unavailable", "no quorum");
        begun.master.next(Call.Type.ACCEPT).answer("400 Bad Request", "no such thing");
        begun.scheduler.expect("TASK_ERROR t-1 on a-1");
        FakeMaster.Request decline = begun.master.next(Call.Type.DECLINE);
        check(decline.call.getDecline().getOfferIds(0).getValue(), "o-1");
        decline.accepted();
        begun.end();
    }

    private static String status(String cluster, int node, int term, boolean serving, FakeMaster... members) {
        String[] entries = Arrays.stream(members).map(it -> "{'http':'" + it.address + "'}").toArray(String[]::new);
        return String.format("{'node_id':%d,'cluster_id':'%s','term':%d,'serving':%b,'members':%s}",
                node, cluster, term, serving, Arrays.toString(entries)).replace('\'', '"');
    }

    private static void frozenMasters() throws Exception {
        FakeMaster frozen = new FakeMaster();
        FakeMaster foreign = new FakeMaster();
        FakeMaster leader = new FakeMaster();
        FakeMaster unlisted = new FakeMaster();
        frozen.status = null;
        foreign.status = null;
        leader.status = status("a", 1, 1, true, frozen, leader, unlisted);
        unlisted.status = status("a", 2, 1, false, frozen, leader, unlisted);
        String masters = String.join(",", frozen.address, foreign.address, leader.address);
        SchedulerDriver driver = new MesosSchedulerDriver(new Recorder(), INFO, masters);
        driver.start();
        FakeMaster.Request first = leader.next(Call.Type.SUBSCRIBE);
        foreign.status = status("b", 3, 9, true, foreign);
        // So that missing heartbeats cannot end it.
        Event.Builder subscribed = subscribed("one").toBuilder();
        subscribed.getSubscribedBuilder().setHeartbeatIntervalSeconds(3600);
        first.stream("s-1", subscribed.build());
        driver.reviveOffers();
        leader.next(Call.Type.REVIVE);
        unlisted.status = status("a", 2, 2, true, frozen, leader, unlisted);
        unlisted.next(Call.Type.SUBSCRIBE).stream("s-2", subscribed("two"));
        unlisted.next(Call.Type.REVIVE).accepted();
        driver.stop(true);
    }

    private static void newMember() throws Exception {
        FakeMaster first = new FakeMaster();
        FakeMaster joined = new FakeMaster();
        first.status = status("a", 1, 1, true, first);
        SchedulerDriver driver = new MesosSchedulerDriver(new Recorder(), INFO, first.address);
        driver.start();
        Event.Builder subscribed = subscribed("one").toBuilder();
        subscribed.getSubscribedBuilder().setHeartbeatIntervalSeconds(3600);
        first.next(Call.Type.SUBSCRIBE).stream("s-1", subscribed.build());
        first.status = status("a", 1, 1, true, first, joined);
        joined.status = status("a", 2, 2, true, first, joined);
        joined.next(Call.Type.SUBSCRIBE).stream("s-2", subscribed("two"));
        driver.stop(true);
    }

    private static void redirect() throws Exception {
        FakeMaster follower = new FakeMaster();
        FakeMaster leader = new FakeMaster();
        Recorder scheduler = new Recorder();
        Protos.Credential credential =
                Protos.Credential.newBuilder().setPrincipal("spark").setSecret("pass").build();
        // Nobody listens at the first one.
        String masters = "mesos://127.0.0.1:1," + follower.address;
        MesosSchedulerDriver driver = new MesosSchedulerDriver(scheduler, INFO, masters, credential);
        driver.start();
        String location = "Location: //" + leader.address + "/api/v1/scheduler";
        follower.next(Call.Type.SUBSCRIBE).answer("503 Service Unavailable", "No leader elected");
        follower.next(Call.Type.SUBSCRIBE).answer("307 Temporary Redirect", "", "Location: //nowhere/api/v1/scheduler");
        follower.next(Call.Type.SUBSCRIBE).answer("307 Temporary Redirect", "", location);
        FakeMaster.Request stream = leader.next(Call.Type.SUBSCRIBE);
        String basic = "Basic " + Base64.getEncoder().encodeToString("spark:pass".getBytes());
        check(stream.headers.get("authorization"), basic);
        stream.stream("s", subscribed("leader"));
        scheduler.expect("registered f-1 at leader");
        // It has failed over to another process: the driver does not come back.
        Event.Error error = Event.Error.newBuilder().setMessage("Framework failed over").build();
        stream.send(Event.newBuilder().setType(Event.Type.ERROR).setError(error).build());
        scheduler.expect("error Framework failed over");
        check(driver.join(), Status.DRIVER_ABORTED);
        check(driver.stop(), Status.DRIVER_ABORTED);
    }

    private static void refusedFramework() throws Exception {
        FakeMaster master = new FakeMaster();
        Recorder scheduler = new Recorder();
        MesosSchedulerDriver driver = new MesosSchedulerDriver(scheduler, INFO, master.address);
        driver.start();
        master.next(Call.Type.SUBSCRIBE).answer("401 Unauthorized", "Incorrect credentials");
        scheduler.expect("error master " + master.address
                + " refused the framework: 401 Incorrect credentials");
        check(driver.join(), Status.DRIVER_ABORTED);
    }

    private static void joinAfterError() throws Exception {
        FakeMaster master = new FakeMaster();
        Recorder scheduler = new Recorder() {
            @Override
            public void error(SchedulerDriver driver, String message) {
                // This waits for the end of the session, so only the callback can still hold up a join.
                driver.stop(true);
                Thread joiner = new Thread(driver::join);
                joiner.start();
                while (joiner.getState() != Thread.State.WAITING && joiner.isAlive()) {
                    Thread.yield();
                }
                super.error(driver, joiner.isAlive() ? "before join returns" : "after join returned");
            }
        };
        MesosSchedulerDriver driver = new MesosSchedulerDriver(scheduler, INFO, master.address);
        driver.start();
        master.next(Call.Type.SUBSCRIBE).answer("401 Unauthorized", "Incorrect credentials");
        driver.join();
        scheduler.expect("error before join returns");
    }

    private static void exception() throws Exception {
        FakeMaster master = new FakeMaster();
        Recorder scheduler = new Recorder() {
            @Override
            public void resourceOffers(SchedulerDriver driver, List<Protos.Offer> offers) {
                throw new IllegalStateException("this exception belongs to the test");
            }
        };
        MesosSchedulerDriver driver = new MesosSchedulerDriver(scheduler, INFO, master.address);
        driver.start();
        master.next(Call.Type.SUBSCRIBE).stream("s", subscribed("m"), offers("o"), offers("p"));
        scheduler.expect("registered f-1 at m");
        check(driver.join(), Status.DRIVER_ABORTED);
        scheduler.expectNothing();
    }

    private static void invalidMasters() throws Exception {
        for (String bad : Arrays.asList("", "localhost", "host:5050,:5050", "host:99999", "ftp://host:5050")) {
            Recorder scheduler = new Recorder();
            MesosSchedulerDriver driver = new MesosSchedulerDriver(scheduler, INFO, bad);
            check(driver.run(), Status.DRIVER_ABORTED);
            String address = bad.substring(bad.indexOf(',') + 1);
            scheduler.expect("error cannot find masters with '" + bad + "': '" + address
                    + "' is not an address; expected host:port");
            check(driver.join(), Status.DRIVER_ABORTED);
        }
        Recorder scheduler = new Recorder();
        new MesosSchedulerDriver(scheduler, INFO, "zk://host:2181").run();
        scheduler.expect("error cannot find masters with 'zk://host:2181': 'zk://host:2181' is not a path in "
                + "ZooKeeper; expected zk://host:port,.../path");
    }

    private static void theRest() throws Exception {
        Begun begun = new Begun(true);
        MesosSchedulerDriver driver = begun.driver;
        FakeMaster master = begun.master;
        Protos.SlaveID agent = Protos.SlaveID.newBuilder().setValue("a-1").build();
        driver.killTask(Protos.TaskID.newBuilder().setValue("t").build());
        driver.reconcileTasks(Collections.singletonList(Protos.TaskStatus.newBuilder()
                .setTaskId(Protos.TaskID.newBuilder().setValue("t"))
                .setState(Protos.TaskState.TASK_RUNNING)
                .setSlaveId(agent)
                .build()));
        driver.sendFrameworkMessage(Protos.ExecutorID.newBuilder().setValue("e").build(), agent, new byte[] {'h', 'i'});
        driver.requestResources(Collections.singletonList(Protos.Request.newBuilder().setSlaveId(agent).build()));
        driver.declineOffer(ids("o-1").get(0), Protos.Filters.newBuilder().setRefuseSeconds(120).build());
        driver.suppressOffers();
        FakeMaster.Request kill = master.next(Call.Type.KILL);
        check(kill.call.getKill().getTaskId().getValue(), "t");
        kill.accepted();
        FakeMaster.Request reconcile = master.next(Call.Type.RECONCILE);
        check(reconcile.call.getReconcile().getTasks(0).getTaskId().getValue(), "t");
        check(reconcile.call.getReconcile().getTasks(0).getAgentId().getValue(), "a-1");
        reconcile.accepted();
        FakeMaster.Request message = master.next(Call.Type.MESSAGE);
        check(message.call.getMessage().getData().toStringUtf8(), "hi");
        message.accepted();
        FakeMaster.Request request = master.next(Call.Type.REQUEST);
        check(request.call.getRequest().getRequests(0).getAgentId().getValue(), "a-1");
        request.accepted();
        FakeMaster.Request decline = master.next(Call.Type.DECLINE);
        check(decline.call.getDecline().getFilters().getRefuseSeconds(), 120.0);
        decline.accepted();
        master.next(Call.Type.SUPPRESS).accepted();
        // Newer than this copy of the Mesos classes. What is refused is not said by later subscriptions.
        List<String> suppressed = Collections.singletonList("*");
        driver.updateFramework(INFO.toBuilder().setName("accepted").build(), suppressed);
        master.next(Call.Type.UNKNOWN).answer("200 OK", "");
        driver.updateFramework(INFO.toBuilder().setName("refused").build(), suppressed);
        master.next(Call.Type.UNKNOWN).answer("400 Bad Request", "this refusal belongs to the test");

        ExecutorID executor = ExecutorID.newBuilder().setValue("e").build();
        AgentID from = AgentID.newBuilder().setValue("a-1").build();
        Event.Failure.Builder lost = Event.Failure.newBuilder().setAgentId(from);
        begun.stream.send(
                Event.newBuilder().setType(Event.Type.HEARTBEAT).build(),
                Event.newBuilder().setType(Event.Type.RESCIND)
                        .setRescind(Event.Rescind.newBuilder().setOfferId(OfferID.newBuilder().setValue("o-1")))
                        .build(),
                Event.newBuilder().setType(Event.Type.MESSAGE)
                        .setMessage(Event.Message.newBuilder().setAgentId(from).setExecutorId(executor)
                                .setData(message.call.getMessage().getData()))
                        .build(),
                Event.newBuilder().setType(Event.Type.FAILURE).setFailure(lost.clone()).build(),
                Event.newBuilder().setType(Event.Type.FAILURE)
                        .setFailure(lost.setExecutorId(executor).setStatus(256))
                        .build());
        begun.scheduler.expect("rescinded o-1");
        begun.scheduler.expect("message hi of e on a-1");
        begun.scheduler.expect("lost a-1");
        begun.scheduler.expect("lost e on a-1 with 256");

        begun.stream.drop();
        FakeMaster.Request stream = master.next(Call.Type.SUBSCRIBE);
        check(stream.call.getSubscribe().getSuppressedRolesList(), suppressed);
        check(stream.call.getSubscribe().getFrameworkInfo().getName(), "accepted");
        stream.stream("s-2", subscribed("m"));
        begun.scheduler.expect("disconnected");
        begun.scheduler.expect("reregistered at m");
        begun.end();
    }
}
