"""A revocation reaches a region whose first node has a wrong secret."""

from contextlib import ExitStack

import pytest

from tests.support.clients import code_of, regional_client
from tests.support.cluster import NAMES as NODES
from tests.support.cluster import Cluster
from tests.support.polling import wait_until
from tests.support.regions import NAMES, SECRET, rucket_output
from tests.support.server import RucketProcess, free_ports, start_together


@pytest.mark.slow
def test_a_deleted_bucket_policy_is_gone_on_the_healthy_nodes_at_once(tmp_path):
    cluster, (own_port, *ports) = Cluster(tmp_path), free_ports(len(NODES) + 1)
    addresses = [f"{NAMES[0]}=127.0.0.1:{port}" for port in ports]
    geo = {"regions": [*addresses, f"{NAMES[1]}=127.0.0.1:{own_port}"], "secret": SECRET}
    for server, port in zip(cluster.servers.values(), ports, strict=True):
        server.config["geo"] = {**geo, "bind": f"127.0.0.1:{port}"}
        server.config["server"] = {**server.config["server"], "region": NAMES[0]}
    single = RucketProcess(tmp_path / "single", {"server": {"region": NAMES[1]}, "geo": geo})
    policy = (
        '{"Version": "2012-10-17", "Statement": [{"Effect": "Allow", "Principal": "*", '
        '"Action": "s3:GetObject", "Resource": "arn:aws:s3:::photos/*"}]}'
    )

    def policy_codes():
        clients = (cluster.client(name) for name in NODES[1:])
        return {code_of(client.get_bucket_policy, Bucket="photos") for client in clients}

    with ExitStack() as stack:
        start_together([single, *cluster.servers.values()], stack)
        s3 = regional_client(single, NAMES[1])
        s3.create_bucket(Bucket="photos")
        s3.delete_public_access_block(Bucket="photos")
        s3.put_bucket_policy(Bucket="photos", Policy=policy)
        wait_until(lambda: policy_codes() == {"ok"}, "the policy has arrived")
        wait_until(
            lambda: "in force" in rucket_output("geo", "status", "-c", str(single.config_path)),
            "the guarantees are in force",
        )

        faulty = cluster.servers[NODES[0]]
        faulty.stop()
        faulty.config["geo"] = {**faulty.config["geo"], "secret": SECRET[::-1]}
        faulty.start()
        single.stop()
        single.start()  # A new process calls the first node first.
        s3.put_object(Bucket="photos", Key="new", Body=b"data")
        healthy = cluster.client(NODES[1])
        wait_until(
            lambda: code_of(healthy.head_object, Bucket="photos", Key="new") == "ok",
            "replication has resumed",
        )

        s3.delete_bucket_policy(Bucket="photos")
        assert policy_codes() == {"NoSuchBucketPolicy"}
