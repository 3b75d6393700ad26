"""Measures the web console against a real server with sample data.

For each page, it prints the compressed bytes that a browser with an empty cache downloads, and
three median times:

- server: until the page and its fragments have arrived. The limit is 200 ms.
- painted: until Chromium's first contentful paint. The limit is 200 ms.
- complete: until Chromium has also run the scripts and drawn the fragments and charts. This time
  has no limit, because it depends mostly on the browser's machine.

It then measures the latency of S3 requests with an idle console and with a saturated console.
"""

import argparse
import html
import multiprocessing
import re
import statistics
import sys
import time
from contextlib import closing
from http.client import HTTPConnection
from pathlib import Path

import httpx
import psutil

from loadtests.bench.program import Benchmark
from loadtests.bench.reporting.results import Result, table_of
from rucket_platform.reports.content import Table
from tests.benchmarks.limits import gate_result
from tests.browser.chromium import open_tab, running_browser
from tests.browser.samples import areas
from tests.console.client import ConsoleClient
from tests.console.servers import client_of, console_url, running_server
from tests.support.server import RucketProcess

PAGE_SIZE_BYTES_MAX = 100_000
RENDER_MS_MAX = 200.0
SLOWDOWN_MAX = 1.25

_FILES = re.compile(r'(?:href|src)="(/static/[^"]+)"')
_FRAGMENTS = re.compile(r'hx-get="([^"]+)"[^>]* hx-trigger="load')
_FIRST_PAINT = "() => performance.getEntriesByName('first-contentful-paint')[0]?.startTime"
_RECORD_RENDER_TIME = """
addEventListener("load", function check() {
    const skeletons = [...document.querySelectorAll(".skeleton")];
    if (skeletons.some((each) => each.checkVisibility())) return requestAnimationFrame(check);
    requestAnimationFrame(() => (window.completeMs = performance.now()));
});
"""


def _with_fragments(client: ConsoleClient, path: str) -> list[httpx.Response]:
    page = client.get(path)
    urls = map(html.unescape, _FRAGMENTS.findall(page.text))
    return [page, *(client.get(url, htmx=True) for url in urls)]


def page_size_bytes(client: ConsoleClient, path: str) -> int:
    """Returns the compressed size of a page with its fragments, scripts, styles and font."""
    responses = _with_fragments(client, path)
    responses += [client.get(url) for url in set(_FILES.findall(responses[0].text))]
    return sum(response.num_bytes_downloaded for response in responses)


def _measure_pages(url: str, paths: list[str], rounds: int) -> Table:
    rows, failed = [], []
    with ConsoleClient(url) as client, running_browser() as browser, open_tab(browser, url) as tab:
        client.sign_in()
        tab.add_init_script(_RECORD_RENDER_TIME)

        def measure_ms(path: str) -> tuple[float, float, float]:
            server_s = sum(each.elapsed.total_seconds() for each in _with_fragments(client, path))
            tab.goto(path)
            complete_ms = tab.wait_for_function("() => window.completeMs").json_value()
            painted_ms = tab.wait_for_function(_FIRST_PAINT).json_value()
            time.sleep(0.2)  # The browser is still busy with this page for a moment.
            return server_s * 1000, painted_ms, complete_ms

        tab.goto("/")
        time.sleep(3)  # A browser that has just started is busy with itself.
        for path in paths:
            size_bytes = page_size_bytes(client, path)
            columns = zip(*(measure_ms(path) for _ in range(rounds)), strict=True)
            server_ms, painted_ms, complete_ms = map(statistics.median, columns)
            failed.append(
                size_bytes >= PAGE_SIZE_BYTES_MAX or max(server_ms, painted_ms) >= RENDER_MS_MAX
            )
            rows.append(
                {
                    "Page": path,
                    "KB": size_bytes / 1000,
                    "Server ms": server_ms,
                    "Painted ms": painted_ms,
                    "Complete ms": complete_ms,
                }
            )
    return table_of("Pages", rows, failed)


def _browse(url: str, paths: list[str], pages) -> None:
    """Requests pages without a pause. The client uses only spare CPU time, like a remote one."""
    psutil.Process().nice(19)
    with ConsoleClient(url) as client:
        cookie = "; ".join(map("=".join, client.sign_in().http.cookies.items()))
    connection = HTTPConnection(url.removeprefix("http://"))
    while True:
        for path in paths:
            connection.request("GET", path, headers={"cookie": cookie, "accept-encoding": "gzip"})
            connection.getresponse().read()
            with pages.get_lock():
                pages.value += 1


def _get_objects(
    server: RucketProcess, target: str, duration_s: float
) -> tuple[list[float], float]:
    """Returns the latencies of GET requests, and the gateways' CPU time, in milliseconds."""
    gateways = [psutil.Process(pid) for pid in server.pids("gateway")]
    cpu_s = -sum(sum(each.cpu_times()[:2]) for each in gateways)
    latencies, end_s = [], time.perf_counter() + duration_s
    with closing(HTTPConnection(*server.address)) as connection:
        while (started_s := time.perf_counter()) < end_s:
            connection.request("GET", target)
            assert len(connection.getresponse().read()) == 4096
            latencies.append((time.perf_counter() - started_s) * 1000)
    return latencies, 1000 * (cpu_s + sum(sum(each.cpu_times()[:2]) for each in gateways))


def _measure_s3(server: RucketProcess, paths: list[str], rounds: int) -> Table:
    s3 = client_of(server, "s3")
    s3.create_bucket(Bucket="benchmark")
    s3.put_object(Bucket="benchmark", Key="object", Body=bytes(4096))
    url = s3.generate_presigned_url("get_object", {"Bucket": "benchmark", "Key": "object"})
    context = multiprocessing.get_context("spawn")
    pages = context.Value("q", 0)
    browsing = context.Process(
        target=_browse, args=(console_url(server), paths, pages), daemon=True
    )
    browsing.start()
    while not pages.value:
        assert browsing.is_alive()
        time.sleep(0.05)
    latencies: dict[str, list[float]] = {"idle": [], "busy": []}
    cpu_ms, first_count = dict.fromkeys(latencies, 0.0), pages.value
    process = psutil.Process(browsing.pid)
    for _ in range(rounds):  # Alternating spreads the machine's noise over both cases.
        for case, switch in (("idle", process.suspend), ("busy", process.resume)):
            switch()
            measured, used_ms = _get_objects(server, url.removeprefix(server.endpoint), 1.0)
            latencies[case] += measured
            cpu_ms[case] += used_ms
    page_rate = (pages.value - first_count) // rounds
    browsing.kill()
    rows = [
        {
            "Console": case,
            "Median ms": statistics.median(values),
            "p99 ms": statistics.quantiles(values, n=100)[98],
            "Gateway CPU ms": cpu_ms[case] / len(values),
        }
        for case, values in latencies.items()
    ]
    idle_ms, busy_ms = map(statistics.median, latencies.values())
    title = f"GET of 4 KiB. The busy console served {page_rate} pages/s."
    return table_of(title, rows, [False, busy_ms > idle_ms * SLOWDOWN_MAX])


def _benchmark(options: argparse.Namespace, folder: Path) -> Result:
    with running_server(folder, {"logging": {"log_requests": False}}) as server:
        for area in areas():
            area.seed(server)
        paths = [path for area in areas() for path in area.PAGES]
        pages = _measure_pages(console_url(server), paths, options.rounds)
        requests = _measure_s3(server, paths, options.rounds)
    return gate_result(
        "Web console",
        [pages, requests],
        f"A page may take {PAGE_SIZE_BYTES_MAX:,} bytes and {RENDER_MS_MAX:.0f} ms, and a busy "
        f"console may make S3 requests {SLOWDOWN_MAX} times as slow.",
    )


if __name__ == "__main__":
    parser = Benchmark("tests.benchmarks.console", __doc__)
    parser.add_count("--rounds", 5, "repetitions of each measurement")
    sys.exit(parser.run(_benchmark))
