package regency.driver;

import java.io.Closeable;
import java.io.IOException;
import java.net.Socket;
import java.util.ArrayList;
import java.util.List;

/** Sockets that are closed together, which also ends a connect or a TLS handshake with a frozen master. */
final class SocketGroup implements Closeable {
    private final List<Socket> sockets = new ArrayList<>();
    private boolean closed;

    /** An unconnected socket. */
    synchronized Socket create() throws IOException {
        if (closed) {
            throw new IOException("the connection is no longer needed");
        }
        Socket socket = new Socket();
        sockets.removeIf(Socket::isClosed);
        sockets.add(socket);
        return socket;
    }

    @Override
    public synchronized void close() {
        closed = true;
        for (Socket socket : sockets) {
            try {
                socket.close();
            } catch (IOException e) {
                Log.LOG.fine("cannot close a socket: " + Failures.reason(e));
            }
        }
    }
}
