"""Builds histories by hand. Each request takes 10 ms, and starts 10 ms after the last one."""

from rucket_platform.histories.regions.calls import Call, Entry, Kind, RegionHistory, Requirement
from rucket_platform.histories.regions.checks.checker import find_breaches
from rucket_platform.histories.regions.schedule import Absence, Cut, Downtime, Schedule

BUCKET = "bucket"


class Script:
    """A history and its schedule, for regions that are 100 ms apart."""

    def __init__(self, regions=("a", "b"), clock_error_s=0.0):
        self.history = RegionHistory()
        self.schedule = Schedule(regions, 0.1, clock_error_s)
        self.now_s = 0.0

    def broken_rules(self):
        return {breach.rule for breach in find_breaches(self.history, self.schedule)}

    def add(self, kind, region, item="", *, subject=BUCKET, status=200, **fields):
        self.now_s += 0.02
        times = {"started_s": self.now_s - 0.01, "ended_s": self.now_s}
        if status < 500 and "code" in fields:
            fields.setdefault("refusals", (fields["code"],))
        call = Call(kind, kind.name, region, subject, item, status=status, **times, **fields)
        self.history.calls.append(call)
        return call

    def wait(self, duration_s=1.0):
        self.now_s += duration_s

    def cut(self, one="a", other="b"):
        self.wait()
        self.schedule.cuts.append(Cut(one, other, self.now_s))

    def declare_away(self, region, declared_by, *, has_clients=False):
        absence = Absence(region, declared_by, self.now_s, self.now_s, has_clients=has_clients)
        self.schedule.absences.append(absence)

    def split(self):
        """Cuts the link, and lets both regions continue alone."""
        self.cut()
        self.declare_away("a", "b", has_clients=True)
        self.declare_away("b", "a", has_clients=True)

    def stop(self, region="b"):
        self.cut()
        self.schedule.downtimes.append(Downtime(region, self.now_s))

    def heal(self):
        self.wait()
        for fault in self.schedule.faults:
            fault.ended_s = min(fault.ended_s, self.now_s)

    def settle(self, *conflicts):
        """Heals all links, and lists the conflicts in the first region."""
        self.heal()
        self.wait()
        self.schedule.settled_s.append(self.now_s)
        for region in self.schedule.regions:
            self.add(Kind.LIST_CONFLICTS, region, subject="", entries=conflicts)
            conflicts = ()

    def put(self, region, value, key="key", **fields):
        return self.add(Kind.WRITE, region, key, value=value, etag=value, **fields)

    def delete(self, region, key="key", **fields):
        return self.add(Kind.DELETE, region, key, **fields)

    def get(self, region, found, body=None):
        if not found:
            return self.add(Kind.READ, region, "key", status=404, code="NoSuchKey")
        return self.add(Kind.READ, region, "key", found=found, body=body or found, etag=found)

    def list_versions(self, region, *writes, **fields):
        entries = tuple(Entry(BUCKET, it.item, it.version, it.etag) for it in writes)
        return self.add(Kind.LIST_VERSIONS, region, entries=entries, **fields)

    def store(self, region, value, item="policy", **fields):
        return self.add(Kind.SET, region, item, value=value, **fields)

    def probe(self, region, found, key="key", **fields):
        """Tries a permission that the policy `public` grants. Without a result, it is denied."""
        result = {"found": found, "body": found} if found else {"status": 403, "code": "Denied"}
        requires = (Requirement(BUCKET, "policy", frozenset({"public"})),)
        return self.add(
            Kind.PROBE, region, key, actor="anonymous", requires=requires, **result, **fields
        )


def conflict(reason):
    return Entry(BUCKET, "policy", reason=reason)


def hidden(write):
    return Entry(BUCKET, write.item, "id", write.etag)
