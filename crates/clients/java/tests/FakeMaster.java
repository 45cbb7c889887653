import java.io.ByteArrayOutputStream;
import java.io.DataInputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.net.InetAddress;
import java.net.ServerSocket;
import java.net.Socket;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.Set;
import java.util.concurrent.BlockingQueue;
import java.util.concurrent.ConcurrentHashMap;
import java.util.concurrent.LinkedBlockingQueue;
import java.util.concurrent.TimeUnit;
import org.apache.mesos.v1.scheduler.Protos.Call;
import org.apache.mesos.v1.scheduler.Protos.Event;

/** A master that does nothing by itself: the test takes each request and says what becomes of it. */
final class FakeMaster {
    static final long PATIENCE_SECONDS = 60;

    final String address;
    private final ServerSocket listener;
    private final BlockingQueue<Request> requests = new LinkedBlockingQueue<>();
    /** Calls on these get no answer: the driver may not know yet that they are lost. */
    final Set<String> lostStreams = ConcurrentHashMap.newKeySet();
    /** The body of /regency/status; empty as a master of Mesos, and null while it is frozen. */
    volatile String status = "";

    FakeMaster() throws IOException {
        listener = new ServerSocket(0, 50, InetAddress.getLoopbackAddress());
        address = "127.0.0.1:" + listener.getLocalPort();
        inBackground(() -> {
            while (true) {
                Socket socket = listener.accept();
                inBackground(() -> serve(socket));
            }
        });
    }

    private interface Work {
        void run() throws IOException;
    }

    private static void inBackground(Work work) {
        Thread thread = new Thread(() -> {
            try {
                work.run();
            } catch (IOException e) {
                // The driver, or the test, has closed the connection.
            }
        });
        thread.setDaemon(true);
        thread.start();
    }

    private void serve(Socket socket) throws IOException {
        DataInputStream in = new DataInputStream(socket.getInputStream());
        while (true) {
            String[] requestLine = line(in).split(" ");
            Map<String, String> headers = new HashMap<>();
            for (String line = line(in); !line.isEmpty(); line = line(in)) {
                String[] header = line.split(": ", 2);
                headers.put(header[0].toLowerCase(Locale.ROOT), header[1]);
            }
            byte[] body = new byte[Integer.parseInt(headers.get("content-length"))];
            in.readFully(body);
            Request request = new Request(socket, headers, body);
            if (lostStreams.contains(headers.getOrDefault("mesos-stream-id", ""))) {
                request.drop();
            } else if (requestLine[0].equals("POST")) {
                requests.add(request);
            } else {
                String json = status;
                if (json != null) {
                    request.answer(json.isEmpty() ? "404 Not Found" : "200 OK", json);
                }
            }
        }
    }

    private static String line(DataInputStream in) throws IOException {
        StringBuilder line = new StringBuilder();
        for (char next = (char) in.readByte(); next != '\n'; next = (char) in.readByte()) {
            line.append(next);
        }
        return line.toString().trim();
    }

    /** The next call, which must be of this type. */
    Request next(Call.Type type) throws Exception {
        Request request = requests.poll(PATIENCE_SECONDS, TimeUnit.SECONDS);
        if (request == null || request.call.getType() != type) {
            throw new AssertionError("expected " + type + ", not " + (request == null ? "nothing" : request.call));
        }
        return request;
    }

    /** A call that waits for its answer. */
    static final class Request {
        final Call call;
        final Map<String, String> headers;
        private final Socket socket;

        private Request(Socket socket, Map<String, String> headers, byte[] body) throws IOException {
            this.socket = socket;
            this.headers = headers;
            this.call = Call.parseFrom(body);
        }

        void accepted() throws IOException {
            answer("202 Accepted", "");
        }

        void answer(String status, String text, String... moreHeaders) throws IOException {
            StringBuilder answer = new StringBuilder("HTTP/1.1 " + status + "\r\n");
            for (String header : moreHeaders) {
                answer.append(header).append("\r\n");
            }
            answer.append("Content-Length: ").append(text.length()).append("\r\n\r\n").append(text);
            socket.getOutputStream().write(answer.toString().getBytes(StandardCharsets.UTF_8));
        }

        /** Begins a stream of events. */
        void stream(String id, Event... events) throws IOException {
            String head = "HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\nMesos-Stream-Id: " + id + "\r\n\r\n";
            socket.getOutputStream().write(head.getBytes(StandardCharsets.UTF_8));
            send(events);
        }

        /** Sends events on its stream, each cut into two chunks: a chunk is not a record. */
        void send(Event... events) throws IOException {
            OutputStream out = socket.getOutputStream();
            for (Event event : events) {
                ByteArrayOutputStream record = new ByteArrayOutputStream();
                byte[] bytes = event.toByteArray();
                record.write((bytes.length + "\n").getBytes(StandardCharsets.UTF_8));
                record.write(bytes);
                byte[] all = record.toByteArray();
                chunk(out, all, 0, 1);
                chunk(out, all, 1, all.length - 1);
            }
        }

        private static void chunk(OutputStream out, byte[] bytes, int from, int length) throws IOException {
            out.write((Integer.toHexString(length) + "\r\n").getBytes(StandardCharsets.UTF_8));
            out.write(bytes, from, length);
            out.write("\r\n".getBytes(StandardCharsets.UTF_8));
        }

        /** Breaks the connection. */
        void drop() throws IOException {
            socket.close();
        }
    }
}
