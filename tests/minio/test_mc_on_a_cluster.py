"""Runs the real mc against the nodes of a real cluster."""

from contextlib import ExitStack
from pathlib import Path

from tests.minio.programs import Mc
from tests.support.cluster import NAMES, Cluster
from tests.support.polling import wait_until
from tests.support.server import ROOT


def test_a_change_on_one_node_applies_on_the_others_at_once(mc: Mc, tmp_path: Path) -> None:
    cluster = Cluster(tmp_path)
    first, second, third = NAMES
    with ExitStack() as stack:
        cluster.start(stack)
        for name, server in cluster.servers.items():
            mc.alias(name, server.endpoint, ROOT.access_key, ROOT.secret_key)
        mc.alias("ada", cluster.servers[third].endpoint, "ada", "user-secret")

        mc("admin", "user", "add", first, "ada", "user-secret")
        mc("admin", "policy", "attach", second, "readwrite", "--user", "ada")
        mc("mb", "--ignore-existing", "ada/photos")

        def shows_all_nodes() -> bool:
            servers = mc.json("admin", "info", first)[0].get("info", {}).get("servers", [])
            return {each["endpoint"] for each in servers if each["state"] == "online"} == {*NAMES}

        wait_until(shows_all_nodes, "all nodes are online")
        shown = mc("admin", "info", second)
        assert all(name in shown for name in NAMES)
        assert not any(word in shown for word in ("EC:", "Pool"))
