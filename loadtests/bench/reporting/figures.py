"""Benchmark samples and their statistics.

A sample is a single run of a workload against a store. All stores run within each round, so the
samples of a round share the same machine conditions. Two stores are therefore compared using the
median of the per-round ratios, not the ratio of two medians.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median

from loadtests.bench.units import MIB

DISTRIBUTION_SHARES = (*(share / 100 for share in range(1, 100)), 0.999, 1.0)


@dataclass(frozen=True, slots=True)
class Sample:
    """The results of a single run: latencies, bytes transferred, and client and server CPU time."""

    store: str
    workload: str
    round_index: int
    latencies_s: tuple[float, ...]
    bytes_moved: int
    elapsed_s: float
    client_cpu_s: float
    server_cpu_s: float | None
    server_pss_bytes: int | None
    loopback_bytes: int = 0

    @property
    def per_second(self) -> float:
        """The number of operations completed per second."""
        return len(self.latencies_s) / self.elapsed_s


@dataclass(frozen=True, slots=True)
class Summary:
    """The statistics for one workload and store, aggregated over all rounds.

    Attributes:
        distribution_ms: The latency at each quantile in `DISTRIBUTION_SHARES`.
    """

    store: str
    workload: str
    round_count: int
    unit_count: int
    per_second: float
    per_second_min: float
    per_second_max: float
    mib_per_second: float
    p50_ms: float
    p99_ms: float
    client_cpu_us_per_unit: float
    server_cpu_us_per_unit: float | None
    server_pss_mib: float | None
    distribution_ms: tuple[float, ...] = ()

    @property
    def spread(self) -> float:
        """The range of the rounds' rates, as a fraction of their median."""
        return (self.per_second_max - self.per_second_min) / self.per_second


@dataclass(frozen=True, slots=True)
class Ratio:
    """The target's throughput divided by a peer's, per round. Above 1, the target is faster.

    Attributes:
        cpu_median: The target's CPU time per request divided by the peer's, if both are known.
            Below 1, the target uses less CPU time.
    """

    workload: str
    target: str
    peer: str
    median: float
    low: float
    high: float
    cpu_median: float | None = None


def percentile(values: Sequence[float], fraction: float) -> float:
    """Return the nearest-rank percentile of `values`. A `fraction` of 0.99 gives the p99.

    Raises:
        ValueError: There are no values, or the fraction is not between 0 and 1.
    """
    if not values or not 0 <= fraction <= 1:
        raise ValueError(
            f"cannot compute a percentile of {len(values)} values with fraction={fraction}. The "
            "list must not be empty, and the fraction must be between 0 and 1"
        )
    ordered = sorted(values)
    rank = max(1, -(-int(fraction * 1_000_000) * len(ordered) // 1_000_000))
    return ordered[rank - 1]


def summarize_samples(samples: Sequence[Sample]) -> tuple[list[Summary], list[Ratio]]:
    """Summarize each workload and store, and compare the first store with the other stores."""
    grouped: dict[str, dict[str, list[Sample]]] = {}
    for sample in samples:
        grouped.setdefault(sample.workload, {}).setdefault(sample.store, []).append(sample)
    summaries, ratios = [], []
    for target, *peers in (stores.values() for stores in grouped.values()):
        summaries += [summarize(each) for each in (target, *peers)]
        ratios += [compare(target, each) for each in peers]
    return summaries, ratios


def summarize(samples: Sequence[Sample]) -> Summary:
    """Summarize all rounds for one workload and store. `samples` must not be empty."""
    rates = [sample.per_second for sample in samples]
    latencies = sorted(latency for sample in samples for latency in sample.latencies_s)
    rate = median(rates)
    return Summary(
        store=samples[0].store,
        workload=samples[0].workload,
        round_count=len(samples),
        unit_count=len(latencies),
        per_second=rate,
        per_second_min=min(rates),
        per_second_max=max(rates),
        mib_per_second=median(sample.bytes_moved / sample.elapsed_s for sample in samples) / MIB,
        p50_ms=percentile(latencies, 0.5) * 1000,
        p99_ms=percentile(latencies, 0.99) * 1000,
        client_cpu_us_per_unit=_cost_us(
            [sample.client_cpu_s for sample in samples], len(latencies)
        ),
        server_cpu_us_per_unit=_server_cost_us(samples, len(latencies)),
        server_pss_mib=_pss_mib(samples),
        distribution_ms=tuple(
            round(percentile(latencies, share) * 1000, 3) for share in DISTRIBUTION_SHARES
        ),
    )


def compare(target: Sequence[Sample], peer: Sequence[Sample]) -> Ratio:
    """Compare two stores round by round. Both must have run the same rounds of a workload."""
    ratios = [
        target_sample.per_second / peer_sample.per_second
        for target_sample, peer_sample in zip(target, peer, strict=True)
    ]
    return Ratio(
        workload=target[0].workload,
        target=target[0].store,
        peer=peer[0].store,
        median=median(ratios),
        low=min(ratios),
        high=max(ratios),
        cpu_median=_cpu_ratio(target, peer),
    )


def _cpu_ratio(target: Sequence[Sample], peer: Sequence[Sample]) -> float | None:
    ratios = [
        (target_sample.server_cpu_s / len(target_sample.latencies_s))
        / (peer_sample.server_cpu_s / len(peer_sample.latencies_s))
        for target_sample, peer_sample in zip(target, peer, strict=True)
        if target_sample.server_cpu_s and peer_sample.server_cpu_s
    ]
    return median(ratios) if ratios else None


def _cost_us(seconds: Sequence[float], unit_count: int) -> float:
    return sum(seconds) / unit_count * 1_000_000


def _server_cost_us(samples: Sequence[Sample], unit_count: int) -> float | None:
    known = [sample.server_cpu_s for sample in samples if sample.server_cpu_s is not None]
    return _cost_us(known, unit_count) if len(known) == len(samples) else None


def _pss_mib(samples: Sequence[Sample]) -> float | None:
    known = [sample.server_pss_bytes for sample in samples if sample.server_pss_bytes is not None]
    return max(known) / MIB if known else None
