package regency.driver;

import java.io.IOException;
import java.nio.charset.StandardCharsets;
import java.nio.file.Files;
import java.nio.file.Paths;
import java.util.List;
import org.apache.mesos.Protos.Credential;

/** Where the masters are, as given to the driver. */
public abstract class Masters {
    final Connector connector;

    Masters(Connector connector) {
        this.connector = connector;
    }

    /**
     * Reads what a framework says of its masters: {@code host:port,host:port,…}, {@code zk://host:port,…/path}, or
     * {@code file:///path} of a file with one of them. In front may be {@code mesos://}, as Spark has it.
     * {@code credential} may be null.
     *
     * @throws IllegalArgumentException if it is none of them; the text says why
     */
    public static Masters of(String master, Credential credential) {
        String text = master.trim().replaceFirst("^mesos://", "");
        Connector connector = new Connector(Tls.configured(text.contains("https://")), credential);
        if (text.startsWith("zk://")) {
            return new ZooKeeper(text, connector);
        }
        if (!text.startsWith("file://")) {
            return new MasterList(Addresses.list(text), connector);
        }
        try {
            byte[] content = Files.readAllBytes(Paths.get(text.substring("file://".length())));
            return of(new String(content, StandardCharsets.UTF_8), credential);
        } catch (IOException e) {
            throw new IllegalArgumentException("cannot read the masters from " + text + ": " + e, e);
        }
    }

    /** Whom to ask for a subscription; a master that does not lead redirects. */
    abstract List<String> addresses() throws IOException, InterruptedException;

    /** Whether the leader at an address is known to be replaced. Called each silent second if it has no status. */
    boolean isReplaced(String address, int turn) {
        return false;
    }
}
