"""The topics of "Differences from Mesos-DNS" in docs/workloads/dns.md, each limited to the workload that causes it."""

import re
from typing import Optional

from harness.http import Json
from observations import RECORD_TYPES, Observation
from testbed import AGENT_IPS
from workloads import TASKS, UNDECLARED_PORTS

SETTINGS = "`/v1/config`, `/v1/version`"
FIELDS = {
    "TTL": "TTL, and the SOA's minimum",
    "SOAMinttl": "TTL, and the SOA's minimum",
    "Serial": "SOA's serial",
    "Version": SETTINGS,
    "URL": SETTINGS,
    "Port": SETTINGS,
    "HttpPort": SETTINGS,
    "Timeout": "timeout of forwarding",
}
MANGLED = (
    "discovery name over 100 characters, with a label that begins with `_`, or with characters that mangling drops"
)


class Differences:
    def __init__(self, ours: set[Observation], theirs: set[Observation], unhealthy: Json) -> None:
        self.ours = ours
        self.theirs = theirs
        self.unhealthy = unhealthy
        self.our_names = {it.name for it in ours if it.source == "axfr"}
        self.their_names = {it.name for it in theirs if it.source == "axfr"}

    def topic(self, it: Observation) -> Optional[str]:
        """For an observation of only one server; None if the manual does not explain it."""
        if it.source == "dns" and it.kind in RECORD_TYPES and (topic := self.shared_record(it)):
            return topic
        if it.kind in RECORD_TYPES:
            return self.extra_record(it) if it in self.ours else self.missing_record(it)
        if it.kind == "status":
            return self.status(it)
        if it.kind == "task":
            return self.task_name(it)
        if it.kind in ("SOA", "NS") and it.name == "mesos.":
            return "SOA and NS"
        if it.source == "config" and not any(own[:3] == it[:3] for own in self.ours):
            return SETTINGS
        return FIELDS.get(it.kind)

    def shared_record(self, it: Observation) -> Optional[str]:
        """For a record that both servers have, with other details."""
        own = [one.detail for one in self.ours if one[:4] == it[:4]]
        other = [one.detail for one in self.theirs if one[:4] == it[:4]]
        if own == [it.name] and other == [it.name.replace(".*", "")]:
            return "address query with `.*`, which is ignored"
        if own and any(other == [own[0].replace(str(AGENT_IPS), str([ip]))] for ip in AGENT_IPS):
            return "additional records"
        return None

    def extra_record(self, it: Observation) -> Optional[str]:
        if it.name.startswith("_portless.") and ".slave." not in it.name:
            return "discovery info without ports"
        name, value = (text.replace("cache.hot", "Cache.Hot") for text in (it.name, it.value))
        if "Cache.Hot" in name and Observation("axfr", name, it.kind, value) in self.theirs:
            return "discovery name with capitals"
        if it.source == "enumerate" and any(other[:4] == it[:4] for other in self.theirs & self.ours):
            return "`/v1/enumerate`"
        return None

    def missing_record(self, it: Observation) -> Optional[str]:
        agent = self.unhealthy["agent"].rpartition("-")[2].lower()
        if it.name.startswith("unhealthy.") and it.value == self.unhealthy["address"]:
            return "NAME and SRV records"
        if re.match(rf"unhealthy-\w{{5}}-{agent}\.", it.value):
            return "NAME and SRV records"
        if it.name.endswith(".slave.mesos.") and re.fullmatch(rf"broker.*:{UNDECLARED_PORTS[0]}", it.value):
            return "SRV under `slave.mesos`, with discovery info"
        if it.name.startswith("_without-discovery-name.") and it.value.endswith(f":{UNDECLARED_PORTS[1]}"):
            return "discovery info with ports but no name"
        if "Cache.Hot" in it.name and it._replace(name=it.name.lower(), value=it.value.lower()) in self.ours:
            return "discovery name with capitals"
        return MANGLED if it.name.startswith("a+b") else None

    def task_name(self, it: Observation) -> Optional[str]:
        for task in TASKS:
            name = task.get("discovery", {}).get("name")
            if it._replace(value=task["name"]) in self.theirs and it._replace(value=name) in self.ours:
                return "`/v1/enumerate`"
        return None

    def status(self, it: Observation) -> Optional[str]:
        name = it.name.lower()
        if it.value not in ("NOERROR", "NXDOMAIN"):
            return None
        if (name in self.our_names) != (name in self.their_names):
            return self.topic(min(one for one in self.ours ^ self.theirs if one[:2] == ("axfr", name)))
        if name in self.our_names:
            return None
        is_empty = name.startswith("suspended.") or any(other.endswith(f".{name}") for other in self.our_names)
        if it._replace(value="NXDOMAIN") in self.ours:
            return "missing name" if it.detail in ("SRV", "SOA", "NS") and not is_empty else None
        if is_empty:
            return "name with only names below it; app without instances"
        return "missing name" if re.search(r"(^|\.)_(tcp|udp)\.", name) else None
