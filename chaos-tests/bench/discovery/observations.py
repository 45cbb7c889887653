"""What a server says by DNS and by the HTTP routes of Mesos-DNS, in a form that can be compared."""

import json
from collections.abc import Iterator
from typing import NamedTuple

import dns.flags
import dns.rcode
import dns.rrset
from testbed import get, resolve

RECORD_TYPES = ("A", "AAAA", "SRV")


class Observation(NamedTuple):
    source: str
    name: str
    # A type of record, or the name of a field.
    kind: str
    value: str
    detail: str = ""


def zone(address: str) -> Iterator[Observation]:
    fields = get(address, "/v1/axfr")
    for kind, names in fields.pop("Records").items():
        for name, values in names.items():
            yield from (Observation("axfr", name, kind.removesuffix("s"), value) for value in values)
    yield from (Observation("axfr", "", field, str(value)) for field, value in fields.items())


def enumeration(address: str) -> Iterator[Observation]:
    for framework in get(address, "/v1/enumerate")["frameworks"]:
        for task in framework["tasks"]:
            yield Observation("enumerate", framework["name"], "task", task["name"], task["id"])
            for record in task["records"]:
                yield Observation("enumerate", record["name"], record["rtype"], record["host"], task["id"])


def settings(address: str) -> Iterator[Observation]:
    for route in ("config", "version"):
        for field, value in get(address, f"/v1/{route}").items():
            yield Observation(route, "", field, json.dumps(value))


def lookups(address: str, name: str) -> Iterator[Observation]:
    hosts = get(address, f"/v1/hosts/{name[:-1]}")
    services = get(address, f"/v1/services/{name[:-1]}")
    assert hosts and services, f"{address} has an empty list for {name}"
    for it in hosts:
        if it != {"host": "", "ip": ""}:
            yield Observation("hosts", name, "A", it.pop("ip"), json.dumps(it))
    for it in services:
        if it != {"service": "", "host": "", "ip": "", "port": ""}:
            # Mesos-DNS takes a random one; see `First` in its `records/generator.go`.
            if it["ip"] in [host["ip"] for host in get(address, f"/v1/hosts/{it['host']}")]:
                it["ip"] = "an address of the host"
            yield Observation("services", name, "SRV", it["host"] + ":" + it["port"], json.dumps(it, sort_keys=True))


def answers(name: str, records: dns.rrset.RRset, additional: list[dns.rrset.RRset]) -> Iterator[Observation]:
    kind = records.rdtype.name
    yield Observation("dns", "", "TTL", str(records.ttl))
    for it in records:
        if kind == "SRV":
            addresses = sorted(str(ip) for extra in additional if extra.name == it.target for ip in extra)
            detail = f"{records.name} {it.priority} {it.weight} {addresses}"
            yield Observation("dns", name, kind, f"{it.target}:{it.port}", detail)
        else:
            yield Observation("dns", name, kind, str(it), str(records.name).lower())


def responses(port: int, name: str) -> Iterator[Observation]:
    for kind in (*RECORD_TYPES, "TXT", "SOA", "NS"):
        response = resolve(port, name, kind)
        yield Observation("dns", name, "status", dns.rcode.to_text(response.rcode()), kind)
        yield Observation("dns", "", "flags", dns.flags.to_text(response.flags))
        for records in response.answer:
            yield from answers(name, records, response.additional)
