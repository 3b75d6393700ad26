"""`status` and `compare` on a stack with a backup and a copy, with the real engine and servers."""

import io
import re
import shutil
import sys
from functools import partial

import httpx
import pytest
from botocore.exceptions import ClientError

from tests.deploy.project import LOOPBACK, STACK, region, s3_client
from tests.support.polling import wait_until
from tests.support.server import free_ports

pytestmark = [
    pytest.mark.slow,
    pytest.mark.timeout(900),
    pytest.mark.skipif(shutil.which("prometheus") is None, reason="prometheus isn't installed"),
]


def test_status_fails_for_damage_and_for_a_stalled_copy(project):
    monitoring = dict(zip(("port", "grafana_port", "canary_port"), free_ports(3), strict=True))
    buckets = [{"name": "photos", "copies": {"regions": ["us"]}}]
    regions = [region("eu", buckets=buckets, backup={"region": "us"}), region("us")]
    monitoring["canary"] = True
    project.declare(
        {"regions": regions, "monitoring": monitoring, "encryption": {"all_objects": True}}
    )
    assert project.run("up").out.count("s3 mb") == 1
    outputs = project.regions()
    eu, us = s3_client(outputs["eu"]), s3_client(outputs["us"])
    eu.upload_fileobj(io.BytesIO(bytes(9 << 20)), "photos", "multipart")
    eu.put_object(Bucket="photos", Key="revived", Body=b"a")
    for key in ("multipart", "revived"):
        wait_until(partial(us.head_object, Bucket="photos", Key=key), key, retry_on=(ClientError,))
    project.run("backup")

    healthy = project.run("status").out
    assert re.search(r"backup of eu +ok +The newest backup is \d+ ", healthy)
    assert re.search(r"copy of photos from eu to us +ok +There is no backlog", healthy)

    only = "--only Backups --only Canary --only 'Backlog of photos'"
    verify = (
        f"{sys.executable} -m rucket_platform.ctl verify --stack {STACK} {only} --report report"
    )
    project.terminal().type(verify, timeout_s=300)
    page = (project.directory / "report/index.html").read_text()
    for text in ("The newest backup is", "No object is damaged", "No backlog in photos"):
        assert text in page

    us.delete_object(Bucket="photos", Key="revived")
    assert project.run("compare", expect=1).out.splitlines() == [
        'exists in eu, deleted in us: "s3://photos/revived"',
        "objects of photos that differ between eu and us: 1",
    ]

    keys = [one["Key"] for one in eu.list_objects_v2(Bucket="rucket-canary")["Contents"]]
    eu.put_object(Bucket="rucket-canary", Key=next(k for k in keys if "/old-" in k), Body=b"wrong")
    project.kill_node("us", "us-1")
    eu.put_object(Bucket="photos", Key="unsent", Body=b"a")
    damage = re.compile(r'damaged_objects{kind="(corrupted|revived)",region="eu"} 1')
    url = f"http://{LOOPBACK}:{monitoring['canary_port']}/metrics"
    wait_until(lambda: damage.search(httpx.get(url, trust_env=False).text), "damage", timeout_s=180)

    broken = project.run("status", expect=1).out
    assert re.search(r"canary in eu +problem +Damaged objects: 1 ", broken)
    assert re.search(r"copy of photos from eu to us +problem +The oldest unsent change", broken)
    assert re.search("needs attention: .*canary in eu.*copy of photos from eu to us", broken)
