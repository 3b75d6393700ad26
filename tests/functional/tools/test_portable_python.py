"""A Python that was built for old systems, as conda's is: `os` lacks newer calls of Linux."""

import os
import sys
from contextlib import ExitStack

from tests.support.cluster import NAMES, Cluster

_RUCKET = """
import os
for name in ("RWF_NOWAIT", "memfd_create", "MFD_CLOEXEC"):
    vars(os).pop(name, None)
from rucket.cli.main import main
main()
"""


def test_a_cluster_runs_and_serves_blobs(tmp_path):
    """Nodes need a file in memory for their keys, and reads of blobs ask the page cache."""
    cluster, body = Cluster(tmp_path), os.urandom(100_000)
    for server in cluster.servers.values():
        server.command = (sys.executable, "-c", _RUCKET)
    with ExitStack() as stack:
        cluster.start(stack)
        cluster.client("one").create_bucket(Bucket="shared")
        cluster.client("one").put_object(Bucket="shared", Key="blob", Body=body)

        for name in NAMES * 2:  # the second read finds its segment open
            got = cluster.client(name).get_object(Bucket="shared", Key="blob")
            assert got["Body"].read() == body
