"""All browser tests share one browser, one server and one cluster."""

import os
import shutil
from collections.abc import Callable, Iterator

import pytest
from playwright.sync_api import Browser, Page

from tests.browser import accessibility
from tests.browser.chromium import find_chromium, open_tab, running_browser
from tests.console.fixtures import *  # noqa: F403
from tests.console.servers import console_url, running_cluster
from tests.support.cluster import Cluster
from tests.support.server import RucketProcess


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    if find_chromium() is None or shutil.which("npm") is None:
        stop = pytest.fail if os.environ.get("CI") else pytest.skip
        stop("the browser tests need chromium and npm on PATH")
    with running_browser() as running:
        yield running


@pytest.fixture
def tab(browser: Browser, console_server: RucketProcess) -> Iterator[Page]:
    with open_tab(browser, console_url(console_server)) as opened:
        yield opened


@pytest.fixture(scope="session")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    with running_cluster(tmp_path_factory.mktemp("cluster")) as running:
        yield running


@pytest.fixture
def cluster_tab(browser: Browser, cluster: Cluster) -> Iterator[Page]:
    with open_tab(browser, console_url(next(iter(cluster.servers.values())))) as opened:
        yield opened


@pytest.fixture
def check_accessibility() -> Callable[[Page], None]:
    return accessibility.check_accessibility
