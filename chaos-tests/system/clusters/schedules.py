"""The one home of a schedule, however its folder is applied."""

from api import job
from peer_cluster import PeerCluster


def check(east: PeerCluster, west: PeerCluster) -> None:
    def apply(*flags: str) -> str:
        return east.regency("apply", "billing.json", *flags)

    def homes() -> list[str]:
        exports = {name: east.regency("export", "billing", "--cluster", name) for name in ("east", "west")}
        return [name for name, text in exports.items() if "schedules" in text]

    east.write("billing.json", job("billing", "true", "west", schedules=[{"id": "leap-day", "cron": "0 0 29 2 *"}]))
    apply("--cluster=east,west")
    assert "keeps its schedules in west" in apply()
    assert homes() == ["west"]
    east.regency("job", "apply", "billing.json")
    assert "each due time runs twice" in apply("--cluster=east,west")
    west.regency("job", "remove", "billing")
    apply("--cluster=east,west")
    assert homes() == ["east"]
    for cluster in (east, west):
        cluster.regency("job", "remove", "billing")
