package regency.driver;

import java.io.BufferedInputStream;
import java.io.ByteArrayOutputStream;
import java.io.Closeable;
import java.io.EOFException;
import java.io.IOException;
import java.io.InputStream;
import java.io.OutputStream;
import java.net.InetSocketAddress;
import java.net.Socket;
import java.net.SocketTimeoutException;
import java.net.UnknownHostException;
import java.nio.charset.StandardCharsets;
import java.util.HashMap;
import java.util.Locale;
import java.util.Map;
import java.util.concurrent.TimeUnit;

/**
 * One HTTP/1.1 connection, for one request after the other.
 *
 * <p>Not {@code HttpURLConnection}: that sends a POST again on its own, which would subscribe a framework twice, and
 * cannot be closed while another thread reads from it.
 */
final class Http implements Closeable {
    /** A machine that is gone does not refuse a connection, it is silent. */
    private static final int CONNECT_TIMEOUT_MS = 1000;
    /** How often {@link Patience} is asked during a silence. */
    private static final int SILENCE_TICK_MS = 1000;
    private static final int ANSWER_BYTES_MAX = 1024 * 1024;
    private static final int LINE_BYTES_MAX = 64 * 1024;

    /** Decides how long to wait for data. */
    interface Patience {
        /** Called again and again while nothing arrives; throws to give up. */
        void silentFor(long ms) throws IOException;

        /** Waits for a limited time. */
        static Patience of(long maxMs) {
            return ms -> {
                if (ms >= maxMs) {
                    throw new SocketTimeoutException("no answer within " + maxMs + " ms");
                }
            };
        }
    }

    private final String address;
    private final Connector connector;
    /** Below TLS, if there is any: closing that would wait for a master that is frozen. */
    private final Socket socket;
    private final InputStream in;
    private final OutputStream out;

    /** Connects to a {@code host:port}. */
    Http(String address, Connector connector, Patience patience, Socket unconnected) throws IOException {
        socket = unconnected;
        this.address = address;
        this.connector = connector;
        try {
            InetSocketAddress target = Addresses.resolve(address);
            if (target.isUnresolved()) {
                throw new UnknownHostException("unknown host");
            }
            socket.connect(target, CONNECT_TIMEOUT_MS);
            socket.setTcpNoDelay(true);
            Socket opened = connector.open(socket, target.getHostString());
            opened.setSoTimeout(SILENCE_TICK_MS);
            in = new BufferedInputStream(new PatientStream(opened.getInputStream(), patience));
            out = opened.getOutputStream();
        } catch (IOException | IllegalArgumentException e) {
            socket.close();
            throw e;
        }
    }

    /** Another connection to the same master. */
    Http another(Patience patience, Socket unconnected) throws IOException {
        return new Http(address, connector, patience, unconnected);
    }

    boolean isClosed() {
        return socket.isClosed();
    }

    /** Also ends a request that another thread waits for. */
    @Override
    public void close() {
        try {
            socket.close();
        } catch (IOException e) {
            // It is of no use any more, in whatever state it is.
        }
    }

    /** Sends a request. Its answer must be read to the end before the next one. */
    Answer request(String method, String path, Map<String, String> headers, byte[] body) throws IOException {
        send(method, path, headers, body);
        return answer();
    }

    /** The first half of {@link #request}, for requests on several connections at once. */
    void send(String method, String path, Map<String, String> headers, byte[] body) throws IOException {
        StringBuilder head = new StringBuilder()
                .append(method).append(' ').append(path).append(" HTTP/1.1\r\n")
                .append("Host: ").append(address).append("\r\n")
                .append("Content-Length: ").append(body.length).append("\r\n");
        if (connector.authorization != null) {
            head.append("Authorization: ").append(connector.authorization).append("\r\n");
        }
        headers.forEach((name, value) -> head.append(name).append(": ").append(value).append("\r\n"));
        head.append("\r\n");
        ByteArrayOutputStream request = new ByteArrayOutputStream();
        request.write(head.toString().getBytes(StandardCharsets.ISO_8859_1));
        request.write(body);
        request.writeTo(out);
    }

    /** The second half of {@link #request}. */
    Answer answer() throws IOException {
        return new Answer();
    }

    /** An answer whose body may still be on its way. */
    final class Answer {
        final int status;
        final InputStream body;
        private final Map<String, String> headers = new HashMap<>();

        private Answer() throws IOException {
            String[] statusLine = line().split(" ", 3);
            if (statusLine.length < 2 || !statusLine[0].startsWith("HTTP/1.") || !statusLine[1].matches("\\d{3}")) {
                throw new IOException("the answer is not HTTP");
            }
            status = Integer.parseInt(statusLine[1]);
            for (String line = line(); !line.isEmpty(); line = line()) {
                int colon = line.indexOf(':');
                if (colon > 0) {
                    headers.put(line.substring(0, colon).toLowerCase(Locale.ROOT), line.substring(colon + 1).trim());
                }
            }
            body = body();
        }

        private InputStream body() throws IOException {
            if (header("transfer-encoding").equalsIgnoreCase("chunked")) {
                return new ChunkedStream();
            }
            String length = header("content-length");
            if (length.isEmpty()) {
                return in;
            }
            try {
                return new LimitedStream(Long.parseLong(length));
            } catch (NumberFormatException e) {
                throw new IOException("invalid Content-Length '" + length + "'", e);
            }
        }

        /** A header; empty when absent. */
        String header(String name) {
            return headers.getOrDefault(name, "");
        }

        /** Reads the body to its end. */
        String text() throws IOException {
            ByteArrayOutputStream text = new ByteArrayOutputStream();
            byte[] buffer = new byte[8192];
            for (int n = body.read(buffer); n >= 0; n = body.read(buffer)) {
                text.write(buffer, 0, n);
                if (text.size() > ANSWER_BYTES_MAX) {
                    throw new IOException("the answer has more than " + ANSWER_BYTES_MAX + " bytes");
                }
            }
            if (header("connection").equalsIgnoreCase("close")) {
                close();
            }
            return new String(text.toByteArray(), StandardCharsets.UTF_8).trim();
        }
    }

    private String line() throws IOException {
        ByteArrayOutputStream line = new ByteArrayOutputStream();
        for (int next = in.read(); next != '\n'; next = in.read()) {
            if (next < 0) {
                throw new EOFException("connection lost");
            }
            if (line.size() == LINE_BYTES_MAX) {
                throw new IOException("a line of the answer has more than " + LINE_BYTES_MAX + " bytes");
            }
            line.write(next);
        }
        return new String(line.toByteArray(), StandardCharsets.ISO_8859_1).trim();
    }

    /** Waits for data for as long as somebody has patience. */
    private static final class PatientStream extends InputStream {
        private final InputStream in;
        private final Patience patience;

        PatientStream(InputStream in, Patience patience) {
            this.in = in;
            this.patience = patience;
        }

        @Override
        public int read() throws IOException {
            return readOne(this);
        }

        @Override
        public int read(byte[] buffer, int offset, int length) throws IOException {
            long start = System.nanoTime();
            while (true) {
                try {
                    return in.read(buffer, offset, length);
                } catch (SocketTimeoutException e) {
                    patience.silentFor(TimeUnit.NANOSECONDS.toMillis(System.nanoTime() - start));
                }
            }
        }
    }

    /** A body of known length. */
    private final class LimitedStream extends InputStream {
        private long left;

        LimitedStream(long length) {
            left = length;
        }

        @Override
        public int read() throws IOException {
            return readOne(this);
        }

        @Override
        public int read(byte[] buffer, int offset, int length) throws IOException {
            if (left == 0) {
                return -1;
            }
            int n = in.read(buffer, offset, (int) Math.min(length, left));
            if (n < 0) {
                throw new EOFException("connection lost");
            }
            left -= n;
            return n;
        }
    }

    /** A body in chunks. */
    private final class ChunkedStream extends InputStream {
        private LimitedStream chunk = new LimitedStream(0);
        private boolean begun;
        private boolean ended;

        @Override
        public int read() throws IOException {
            return readOne(this);
        }

        @Override
        public int read(byte[] buffer, int offset, int length) throws IOException {
            int n = ended ? -1 : chunk.read(buffer, offset, length);
            if (n >= 0 || ended) {
                return n;
            }
            if (begun) {
                line();
            }
            begun = true;
            String size = line().split(";", 2)[0].trim();
            try {
                chunk = new LimitedStream(Long.parseLong(size, 16));
            } catch (NumberFormatException e) {
                throw new IOException("invalid chunk size '" + size + "'", e);
            }
            if (chunk.left > 0) {
                return chunk.read(buffer, offset, length);
            }
            while (!line().isEmpty()) {
                // Trailers say nothing that anybody here asks for.
            }
            ended = true;
            return -1;
        }
    }

    private static int readOne(InputStream in) throws IOException {
        byte[] one = new byte[1];
        return in.read(one, 0, 1) < 0 ? -1 : one[0] & 0xFF;
    }
}
