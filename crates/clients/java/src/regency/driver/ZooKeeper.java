package regency.driver;

import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.DataOutputStream;
import java.io.IOException;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.Collections;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/**
 * The leader as ZooKeeper has it, or a Regency master in its place: below a path there is a node for each master,
 * {@code json.info_} and a number, and the one with the lowest number leads.
 *
 * <p>Each look is a session of its own with two requests, in the protocol of ZooKeeper 3.4. Nothing is watched.
 */
final class ZooKeeper extends Masters {
    private static final Pattern URL = Pattern.compile("zk://(?:[^@/]*@)?([^/]+)(/.*[^/])/?");
    private static final Pattern NODE = Pattern.compile("json\\.info_(\\d+)");
    /** In the {@code MasterInfo} of a master, as its libprocess address. */
    private static final Pattern ADDRESS = Pattern.compile("\"pid\"\\s*:\\s*\"master@([^\"]+)\"");
    /** A look costs a real ZooKeeper a session: only each so many turns there is one. */
    private static final int TURNS_PER_LOOK = 5;

    private static final int CONNECT_TIMEOUT_MS = 1000;
    private static final int ANSWER_TIMEOUT_MS = 2000;
    private static final int SESSION_TIMEOUT_MS = 10_000;
    private static final int PASSWORD_BYTES = 16;
    private static final int REPLY_BYTES_MAX = 4 * 1024 * 1024;
    private static final int GET_DATA = 4;
    private static final int GET_CHILDREN = 8;
    private static final int CLOSE = -11;
    private static final int NO_NODE = -101;

    private static final class Leader {
        final String address;
        /** The number of its node, which grows with every change of leader. */
        final long term;

        Leader(String address, long term) {
            this.address = address;
            this.term = term;
        }
    }

    private final List<String> servers;
    private final String path;
    /** Whom to ask for a subscription. */
    private Leader found = new Leader("", 0);

    ZooKeeper(String url, Connector connector) {
        super(connector);
        Matcher parts = URL.matcher(url);
        if (!parts.matches()) {
            throw new IllegalArgumentException(
                    "'" + url + "' is not a path in ZooKeeper; expected zk://host:port,.../path");
        }
        servers = Addresses.list(parts.group(1));
        path = parts.group(2);
    }

    @Override
    List<String> addresses() throws IOException, InterruptedException {
        try {
            found = new HedgedRead<Leader>(this::look, any -> true).first(servers, SESSION_TIMEOUT_MS);
            return Collections.singletonList(found.address);
        } catch (IOException e) {
            throw new IOException("ZooKeeper at " + e.getMessage(), e);
        }
    }

    @Override
    boolean isReplaced(String address, int turn) {
        if (turn % TURNS_PER_LOOK != 0) {
            return false;
        }
        try {
            Leader leader = look(servers.get(turn / TURNS_PER_LOOK % servers.size()), new Socket());
            if (leader.address.equals(address)) {
                found = leader;
            }
            return found.address.equals(address) && leader.term > found.term;
        } catch (IOException e) {
            return false; // That server does not know; another is asked next.
        }
    }

    private Leader look(String server, Socket unconnected) throws IOException {
        try (Socket socket = unconnected) {
            socket.connect(Addresses.resolve(server), CONNECT_TIMEOUT_MS);
            socket.setSoTimeout(ANSWER_TIMEOUT_MS);
            DataInputStream in = new DataInputStream(socket.getInputStream());
            DataOutputStream out = new DataOutputStream(socket.getOutputStream());
            Message connect = new Message();
            connect.out.writeInt(0); // Version of the protocol.
            connect.out.writeLong(0); // Last zxid seen.
            connect.out.writeInt(SESSION_TIMEOUT_MS);
            connect.out.writeLong(0); // A new session.
            connect.out.writeInt(PASSWORD_BYTES);
            connect.out.write(new byte[PASSWORD_BYTES]);
            connect.sendTo(out);
            reply(in);

            DataInputStream children = ask(in, out, GET_CHILDREN, path);
            String leader = null;
            long term = Long.MAX_VALUE;
            for (int left = children.readInt(); left > 0; left--) {
                String name = new String(buffer(children), StandardCharsets.UTF_8);
                Matcher node = NODE.matcher(name);
                if (node.matches() && Long.parseLong(node.group(1)) < term) {
                    term = Long.parseLong(node.group(1));
                    leader = name;
                }
            }
            if (leader == null) {
                throw new IOException("no master leads below " + path);
            }
            String info = new String(buffer(ask(in, out, GET_DATA, path + "/" + leader)), StandardCharsets.UTF_8);
            new Message().header(CLOSE).sendTo(out);
            Matcher address = ADDRESS.matcher(info);
            if (!address.find()) {
                throw new IOException(path + "/" + leader + " names no master");
            }
            return new Leader(address.group(1), term);
        }
    }

    /** Asks for something at a path, without a watch. */
    private static DataInputStream ask(DataInputStream in, DataOutputStream out, int type, String path)
            throws IOException {
        Message request = new Message().header(type);
        byte[] name = path.getBytes(StandardCharsets.UTF_8);
        request.out.writeInt(name.length);
        request.out.write(name);
        request.out.writeBoolean(false);
        request.sendTo(out);
        DataInputStream reply = reply(in);
        reply.readInt(); // The id of the request; there is only one at a time.
        reply.readLong(); // zxid
        int error = reply.readInt();
        if (error != 0) {
            throw new IOException(error == NO_NODE ? "no node " + path : "error " + error + " for " + path);
        }
        return reply;
    }

    private static DataInputStream reply(DataInputStream in) throws IOException {
        return new DataInputStream(new java.io.ByteArrayInputStream(buffer(in)));
    }

    private static byte[] buffer(DataInputStream in) throws IOException {
        int length = in.readInt();
        if (length > REPLY_BYTES_MAX) {
            throw new IOException("the reply is not one of ZooKeeper");
        }
        byte[] bytes = new byte[Math.max(0, length)];
        in.readFully(bytes);
        return bytes;
    }

    /** A message with its length in front. */
    private static final class Message {
        private final ByteArrayOutputStream bytes = new ByteArrayOutputStream();
        private final DataOutputStream out = new DataOutputStream(bytes);

        Message header(int type) throws IOException {
            out.writeInt(1);
            out.writeInt(type);
            return this;
        }

        void sendTo(DataOutputStream target) throws IOException {
            ByteArrayOutputStream framed = new ByteArrayOutputStream();
            new DataOutputStream(framed).writeInt(bytes.size());
            bytes.writeTo(framed);
            target.write(framed.toByteArray());
        }
    }
}
