"""A region in Kubernetes returns from a backup, and then without its volumes."""

import json
from contextlib import closing
from ipaddress import ip_network

import boto3
import pytest
from botocore.config import Config
from botocore.exceptions import ClientError

from rucket_platform.wait import wait_until
from tests.kubernetes.cluster import SERVICES
from tests.kubernetes.images import RUCKET_IMAGE
from tests.kubernetes.regions import REGIONS
from tests.kubernetes.release import BUCKET, WAIT_S_MAX, Release, await_objects, write_objects

pytestmark = pytest.mark.timeout(1500)
_KEY, _SECRET = "AKIDEXAMPLE", "at-least-eight-characters"
_ADDRESSES = {name: str(ip_network(SERVICES)[number]) for number, name in enumerate(REGIONS, 60)}


def _geo(name):
    members = ",".join(f"{REGIONS[each]}={address}:9004" for each, address in _ADDRESSES.items())
    return (
        f"geo.regions={{{members}}}",
        f"geo.secret={'r' * 32}",
        f"geo.service.clusterIP={_ADDRESSES[name]}",
    )


def _release(namespace, name, *values):
    common = (
        f"persistence.storageClass={namespace}",
        "persistence.size=1Gi",
        "tls.enabled=false",
        "settings.server.workers=1",
        f"auth.accessKey={_KEY}",
        f"auth.secretKey={_SECRET}",
        f"auth.clusterSecret={'c' * 32}",
    )
    options = [f"--set={value}" for value in (*common, *values)]
    return Release(namespace, RUCKET_IMAGE, options, name, name)


def _rucket(release, name, *arguments):
    return release.kubectl("exec", f"{name}-0", "-c", "rucket", "--", "rucket", *arguments)


def _serving(us):
    return json.loads(_rucket(us, "us", "geo", "status", "-f", "json"))["serving"]


def _lose(us):
    us.helm("uninstall", "us", "--wait")
    us.kubectl("delete", "pvc", "--selector=app.kubernetes.io/instance=us")


def _check_return(eu, us, reason, bodies):
    """The region refuses clients while its peer is stopped, and then has exactly `bodies`."""
    address = us.get("service/us")["spec"]["clusterIP"]
    client = boto3.client(
        "s3",
        endpoint_url=f"http://{address}",
        region_name=REGIONS["us"],
        aws_access_key_id=_KEY,
        aws_secret_access_key=_SECRET,
        config=Config(retries={"total_max_attempts": 3}, s3={"addressing_style": "path"}),
    )
    with closing(client), pytest.raises(ClientError, match=r"ServiceUnavailable.*catching up"):
        client.list_objects_v2(Bucket=BUCKET)
    serving = _serving(us)
    assert (serving["state"], serving["reason"]) == ("catching-up", reason)

    eu.kubectl("scale", "statefulset/eu", "--replicas=1")

    wait_until(
        lambda: _serving(us)["state"] == "serving", timeout_s=WAIT_S_MAX, description="the catch-up"
    )
    with us.client_of_service() as client:
        listed = client.list_objects_v2(Bucket=BUCKET)["Contents"]
        assert {each["Key"] for each in listed} == set(bodies)
        await_objects(client, bodies)


def _stop(eu):
    eu.kubectl("scale", "statefulset/eu", "--replicas=0")
    eu.kubectl("wait", "pod/eu-0", "--for=delete", f"--timeout={WAIT_S_MAX}s")


def test_a_restored_or_emptied_region_catches_up_through_its_service(cluster, release):
    namespace = release.namespace
    cluster.add_storage_class(f"{namespace}-more", volumes_per_node=5, size_bytes=2 << 30)
    volumes = f"persistence.storageClass={namespace}-more"
    vault = _release(namespace, "vault", volumes, "replicaCount=1")
    eu = _release(namespace, "eu", volumes, "replicaCount=1", f"region={REGIONS['eu']}")
    backups = (
        "target=s3://backups/us",
        f"url=http://vault.{namespace}.svc",
        "existingSecret=vault",
    )
    us = _release(namespace, "us", volumes, *(f"backup.{each}" for each in backups))
    vault.upgrade()
    with vault.client_of_service() as client:
        client.create_bucket(Bucket="backups")
    eu.upgrade(*_geo("eu"))
    us.upgrade(*_geo("us"))
    with us.client_of_service() as client:
        client.create_bucket(Bucket=BUCKET)
        bodies = write_objects(client, "before", 3)
    with eu.client_of_service() as client:
        await_objects(client, bodies)
    _rucket(us, "us", "backup")
    _lose(us)
    with eu.client_of_service() as client:
        client.delete_object(Bucket=BUCKET, Key=bodies.popitem()[0])
        bodies |= write_objects(client, "after", 3)

    _stop(eu)
    us.upgrade()
    _rucket(us, "us", "restore", "s3://backups/us")
    us.upgrade(*_geo("us"))
    _check_return(eu, us, "restored", bodies)

    _lose(us)
    _stop(eu)
    us.upgrade(*_geo("us"))
    _check_return(eu, us, "new", bodies)
