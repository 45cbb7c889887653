package regency.driver;

import java.io.IOException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Set;
import java.util.concurrent.atomic.AtomicReference;

/** The id and the members of the framework's cluster, and the search for one that responds. */
final class ClusterView {
    private final Connector connector;
    private volatile List<String> configured = Collections.emptyList();
    /** The last status with a cluster id; null before the first. */
    private volatile MasterStatus known;

    ClusterView(Connector connector) {
        this.connector = connector;
    }

    void configure(List<String> addresses) {
        configured = addresses;
    }

    /** The configured addresses, then those of the other members. */
    List<String> addresses() {
        Set<String> all = new LinkedHashSet<>(configured);
        if (known != null) {
            all.addAll(known.members);
        }
        return new ArrayList<>(all);
    }

    /** The first response of this cluster. At the start, that is the cluster of the first configured address. */
    MasterStatus firstResponse(List<String> addresses, long timeoutMs) throws IOException, InterruptedException {
        MasterStatus own = known;
        AtomicReference<MasterStatus> restored = new AtomicReference<>();
        HedgedRead<MasterStatus> read = new HedgedRead<>((address, socket) -> {
            try (Http http = new Http(address, connector, Http.Patience.of(timeoutMs), socket)) {
                MasterStatus status = MasterStatus.request(http, address, "");
                if (own == null || status.cluster.isEmpty() || status.cluster.equals(own.cluster)) {
                    return status;
                }
                if (own.hasMasterAt(address) || status.members.stream().anyMatch(own::hasMasterAt)) {
                    restored.set(status);
                }
                throw new IOException("it belongs to cluster " + status.cluster + ", not " + own.cluster);
            }
        }, status -> own == null ? status.hasMasterAt(configured.get(0)) : !status.cluster.isEmpty());
        try {
            return observe(read.first(addresses, timeoutMs));
        } catch (IOException e) {
            // A cluster has a new id after a restore. That counts only if no master with the old one responds.
            if (restored.get() == null || !addresses.containsAll(addresses())) {
                throw e;
            }
            return observe(restored.get());
        }
    }

    MasterStatus observe(MasterStatus status) {
        if (!status.cluster.isEmpty()) {
            known = status;
        }
        return status;
    }
}
