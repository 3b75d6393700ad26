"""Sample measurements for tests of the benchmark."""

from loadtests.bench.reporting.figures import Sample, Summary


def sample(
    store: str, round_index: int, count: int, seconds: float, *, server_cpu_s: float | None = 0.5
) -> Sample:
    """A run of `count` units of 10 ms each."""
    return Sample(
        store=store,
        workload="GET",
        round_index=round_index,
        latencies_s=(0.01,) * count,
        bytes_moved=count * 1024,
        elapsed_s=seconds,
        client_cpu_s=0.1,
        server_cpu_s=server_cpu_s,
        server_pss_bytes=None if server_cpu_s is None else (round_index + 1) * 1024 * 1024,
    )


def summary(store: str, per_second: float, server_cpu_us: float | None) -> Summary:
    """Figures of one store."""
    return Summary(
        store=store,
        workload="GET 1 KiB",
        round_count=3,
        unit_count=3000,
        per_second=per_second,
        per_second_min=per_second - 1,
        per_second_max=per_second + 1,
        mib_per_second=1.25,
        p50_ms=0.5,
        p99_ms=2.125,
        client_cpu_us_per_unit=50,
        server_cpu_us_per_unit=server_cpu_us,
        server_pss_mib=None,
    )
