package regency.driver;

import java.util.List;

/** Masters by their addresses. Some are enough: each redirects to the leader. */
final class MasterList extends Masters {
    private final List<String> addresses;

    MasterList(List<String> addresses, Connector connector) {
        super(connector);
        this.addresses = addresses;
    }

    @Override
    List<String> addresses() {
        return addresses;
    }
}
