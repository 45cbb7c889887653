package regency.driver;

import java.io.IOException;
import java.util.ArrayList;
import java.util.Collections;
import java.util.List;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

/** A response to {@code /regency/status}. Its fields are empty if the master is one of Mesos, or refuses the request. */
final class MasterStatus {
    private static final int MEMBERS_MAX = 16;
    // The first match is the master's own field: the order of fields is part of the API.
    private static final Pattern NODE = Pattern.compile("\"node_id\":(\\d+)");
    private static final Pattern CLUSTER = Pattern.compile("\"cluster_id\":\"([^\"]+)\"");
    private static final Pattern TERM = Pattern.compile("\"term\":(\\d{1,18})");
    private static final Pattern LEADER = Pattern.compile("\"leader\":\\{[^}]*\"http\":\"([^\"]+)\"");
    private static final Pattern MEMBER = Pattern.compile("\"http\":\"([^\"]+)\"");

    /** Where it was requested. */
    final String address;
    final String node;
    final String cluster;
    final long term;
    final boolean serving;
    /** The address that the leader advertises. */
    final String leader;
    final List<String> members = new ArrayList<>();

    private MasterStatus(String address, String json) {
        this.address = address;
        node = field(NODE, json);
        cluster = field(CLUSTER, json);
        term = Long.parseLong("0" + field(TERM, json));
        serving = json.contains("\"serving\":true");
        leader = field(LEADER, json);
        for (Matcher member = MEMBER.matcher(json); members.size() < MEMBERS_MAX && member.find(); ) {
            members.add(member.group(1));
        }
    }

    static MasterStatus request(Http http, String address, String query) throws IOException {
        Http.Answer answer = http.request("GET", "/regency/status" + query, Collections.emptyMap(), new byte[0]);
        String text = answer.text();
        return new MasterStatus(address, answer.status == 200 ? text : "");
    }

    boolean hasMasterAt(String other) {
        return address.equals(other) || members.contains(other);
    }

    private static String field(Pattern pattern, String json) {
        Matcher matcher = pattern.matcher(json);
        return matcher.find() ? matcher.group(1) : "";
    }
}
