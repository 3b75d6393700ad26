"""Describes the requests of a load test, and defines the built-in profiles."""

from __future__ import annotations

from dataclasses import dataclass

KIB, MIB, GIB = 1024, 1024**2, 1024**3

REQUEST_NAMES = {
    "get": "GetObject",
    "range": "GetObject (range)",
    "head": "HeadObject",
    "put": "PutObject",
    "create": "PutObject",
    "delete": "DeleteObject",
    "list": "ListObjectsV2",
    "folders": "ListObjectsV2 (folders)",
}
"""Maps each operation of a mix to its name in reports and thresholds."""

MINIMAL, BOTO3 = "minimal", "boto3"
CONTENDED, VERSIONED, LOCKED = "contended", "versioned", "locked"
_FEATURE_REQUESTS = {
    CONTENDED: {"GetObject", "PutObject (conditional)"},
    VERSIONED: {"GetObject", "GetObject (version)", "PutObject"},
    LOCKED: {"DeleteObject (refused)", "GetObject (version)", "GetObjectTagging", "PutObject"},
}
REPORTED_NAMES = frozenset(REQUEST_NAMES.values()).union(
    *_FEATURE_REQUESTS.values(),
    {"CreateMultipartUpload", "UploadPart", "CompleteMultipartUpload"},
    {"DeleteObject (version)", "DeleteObject (bypass)"},
)
"""The names of all requests that a run can measure."""


@dataclass(frozen=True, slots=True)
class Workload:
    """The objects and operations of a load test.

    Attributes:
        sizes: Pairs of an inclusive size range in bytes and its weight.
        mix: Pairs of an operation and its weight.
        objects: The number of objects that are written before the measurement starts.
        popularity: The Zipf exponent of the key popularity. 0 is uniform.
        part_size: The size in bytes above which objects are uploaded in parts.
        bucket: An existing bucket. If empty, the run creates a bucket.
        prefix: The prefix under which the run creates its own prefix.
        feature: The name of a profile with fixed requests, which replace the sizes and the mix.
        storage_class: The storage class of all objects. If empty, the store chooses.
        client: Whether the requests are minimal, or look like boto3's.
    """

    sizes: tuple[tuple[tuple[int, int], float], ...] = (((KIB, KIB), 1),)
    mix: tuple[tuple[str, float], ...] = (("get", 1), ("put", 1))
    objects: int = 500
    popularity: float = 0.0
    part_size: int = 5 * GIB
    bucket: str = ""
    prefix: str = ""
    feature: str = ""
    storage_class: str = ""
    client: str = MINIMAL

    @property
    def largest_bytes(self) -> int:
        """The size of the largest object."""
        return max(high for (_, high), _ in self.sizes)

    def required_requests(self) -> tuple[str, ...]:
        """Return the names of the requests that must succeed for a run to count."""
        if self.feature:
            return tuple(sorted(_FEATURE_REQUESTS[self.feature]))
        names = {REQUEST_NAMES[name] for name, _ in self.mix}
        if "PutObject" in names and self.largest_bytes > self.part_size:
            names.add("CompleteMultipartUpload")
            if all(high > self.part_size for (_, high), _ in self.sizes):
                names.remove("PutObject")
        return tuple(sorted(names))

    def settings(self) -> dict[str, str]:
        """Describe the workload. Two runs are comparable only if their descriptions are equal."""
        chosen = {"storage class": self.storage_class} if self.storage_class else {}
        chosen |= {} if self.client == MINIMAL else {"client": self.client}
        if self.feature:
            return {"mix": self.feature} | chosen
        sizes = [
            (" to ".join(map(_size_text, sorted(set(limits)))), weight)
            for limits, weight in sorted(self.sizes)
        ]
        found = {
            "mix": _shares(sorted(self.mix)),
            "sizes": _shares(sizes),
            "preloaded objects": f"{self.objects:,}",
            "popularity": f"zipf:{self.popularity:g}" if self.popularity else "uniform",
        }
        if self.largest_bytes > self.part_size:
            found["part size"] = _size_text(self.part_size)
        return found | chosen


def _shares(weights: list[tuple[str, float]]) -> str:
    total = sum(weight for _, weight in weights)
    return ", ".join(f"{name} ({100 * weight / total:.3g}%)" for name, weight in weights)


def _size_text(size_bytes: int) -> str:
    for unit, factor in (("GiB", GIB), ("MiB", MIB), ("KiB", KIB)):
        if size_bytes and size_bytes % factor == 0:
            return f"{size_bytes // factor} {unit}"
    return f"{size_bytes} B"


def _profile(
    sizes: dict[int, int], mix: dict[str, int], objects: int, part_size: int = 5 * GIB
) -> Workload:
    ranges = tuple(((size, size), weight) for size, weight in sizes.items())
    return Workload(ranges, tuple(mix.items()), objects, part_size=part_size)


PROFILES = {
    "small": _profile({KIB: 1}, {"get": 4, "put": 4, "head": 1, "delete": 1}, 500),
    "large": _profile({8 * MIB: 1}, {"get": 2, "range": 1, "put": 1}, 32),
    "multipart": _profile({11 * MIB: 1}, {"put": 1, "get": 1}, 8, part_size=5 * MIB),
    "listing": _profile({16: 1}, {"list": 3, "folders": 1}, 800),
    "mixed": _profile(
        {KIB: 40, 16 * KIB: 25, 64 * KIB: 20, 256 * KIB: 10, MIB: 5},
        {"get": 10, "range": 4, "put": 5, "delete": 1},
        500,
    ),
    "overwrite": _profile({KIB: 1, 32 * KIB: 1}, {"put": 4, "get": 1}, 80),
    **{name: Workload(mix=(), objects=0, feature=name) for name in _FEATURE_REQUESTS},
}
