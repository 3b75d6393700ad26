"""The image's `curl` and `mc`, with the command lines of common health checks."""

import runpy
from collections.abc import Callable, Iterator
from pathlib import Path

import pytest

from tests.support.paths import REPOSITORY
from tests.support.server import free_ports
from tests.support.stub_server import StubHandler, StubServer

_IMAGE = REPOSITORY / "platform" / "image"
_STATUSES = {"/minio/health/live": 200, "/minio/health/cluster": 200, "/moved": 307}


class _Handler(StubHandler):
    def do_GET(self) -> None:
        self.respond(_STATUSES.get(self.path, 503), headers={"Location": "/minio/health/live"})

    do_HEAD = do_GET


@pytest.fixture(scope="module")
def url() -> Iterator[str]:
    with StubServer(_Handler) as server:
        yield server.url


def _program(name: str) -> Callable[[list[str]], int]:
    return runpy.run_path(str(_IMAGE / f"{name}.py"))["main"]


@pytest.mark.parametrize(
    ("line", "code", "output"),
    [
        ("-f URL/minio/health/live", 0, ""),
        ("URL/minio/health/live --fail --silent --max-time 60 || exit 1", 0, ""),
        ("-kfsSL -m60 URL/moved -w %{http_code}", 0, "200"),
        ("-I URL/minio/health/live", 0, "HTTP/1.1 200 OK"),
        ("-s -o /dev/null -w %{http_code} URL/down", 0, "503"),
        ("-sf --retry 2 --retry-delay 0 URL/down", 22, ""),
    ],
)
def test_curl_exits_like_the_real_program(
    url: str, line: str, code: int, output: str, capfd: pytest.CaptureFixture[str]
) -> None:
    assert _program("curl")(line.replace("URL", url).split()) == code
    assert capfd.readouterr().out.startswith(output)


def test_curl_reports_a_closed_port() -> None:
    assert _program("curl")([f"127.0.0.1:{free_ports(1)[0]}"]) == 7


def test_mc_ready_follows_the_server(
    url: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setenv("RUCKET_ENDPOINT_FILE", str(tmp_path / "endpoint"))
    (tmp_path / "endpoint").write_text(url)
    mc = _program("mc")

    assert mc(["ready", "local"]) == 0
    assert mc(["alias", "set", "mine", url, "minio", "hidden-secret"]) == 0
    assert mc(["--insecure", "ready", "mine"]) == 0
    (stored,) = (file for file in tmp_path.iterdir() if "hidden" in file.read_text())
    assert stored.stat().st_mode & 0o777 == 0o600
    mc.__globals__["_WAIT_S_MAX"] = 0.01
    assert mc(["ready", "local", "--cluster-read"]) == 1
    with pytest.raises(SystemExit, match="real mc"):
        mc(["mirror", "photos", "local/photos"])
