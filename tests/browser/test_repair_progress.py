"""An operator follows the rebuild of a replaced node in the CLI and the console."""

import re
import shutil

import pytest
from playwright.sync_api import expect

from tests.browser.chromium import open_tab, wait_until_loaded
from tests.console.servers import START_TIMEOUT_S, console_url, running_cluster
from tests.support.forked_rucket import run_rucket
from tests.support.polling import wait_until
from tests.support.server import ROOT

MIB = 1024 * 1024


@pytest.mark.slow
def test_the_remaining_data_and_time_of_a_rebuild_are_shown(tmp_path, browser, check_accessibility):
    with running_cluster(tmp_path) as cluster:
        s3, asked, replaced = cluster.client("one"), cluster.servers["one"], cluster.servers["two"]
        s3.create_bucket(Bucket="data")
        for number in range(20):
            s3.put_object(Bucket="data", Key=str(number), Body=bytes(4 * MIB))
        replaced.kill()
        shutil.rmtree(replaced.data_dir)
        replaced.config["cluster"]["repair_max_bytes_per_s"] = MIB // 2
        replaced.start(ready_timeout_s=START_TIMEOUT_S)

        def shows_an_estimate():
            keys = {"RUCKET_ACCESS_KEY": ROOT.access_key, "RUCKET_SECRET_KEY": ROOT.secret_key}
            shown = run_rucket("cluster", "rebalance", "-e", asked.endpoint, environment=keys)
            return re.search(r"(?m)^two .* [\d.]+ MiB +\d+ min", shown.stdout)

        wait_until(shows_an_estimate, "the CLI shows the remaining data and time")
        with open_tab(browser, console_url(asked)) as tab:
            tab.goto("/operations")
            row = tab.get_by_role("row").filter(has=tab.locator("#repair-two"))
            expect(row).to_contain_text(re.compile(r"\d MiB\s+[\d.]+ KiB/s\s+\d+ (min|s)"))
            wait_until_loaded(tab)
            check_accessibility(tab)
