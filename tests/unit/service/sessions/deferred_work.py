"""Configures and runs the work that a `Store` does after a request has ended."""

import json
import tomllib
from types import SimpleNamespace

from rucket.config.declarations import read_declarations
from rucket.config.settings import Settings
from rucket.jobs.bucket_replication.held_keys import HeldKeys
from rucket.jobs.bucket_replication.local_target import LocalTarget
from rucket.jobs.bucket_replication.sender import Sender, key_versions
from rucket.jobs.delivery.access_logs import AccessLogDelivery
from rucket.service.bucket_replication.rules import rules_of
from rucket.service.declarations.applying import apply_declarations
from rucket.service.geo.recovery.old_state import OldStateGuard
from rucket.state.rows import find_bucket
from tests.unit.service.sessions.store import policy

KEYS = "/_admin/v1/service-keys"
CONSOLE_ADMIN = "arn:aws:iam::aws:policy/consoleAdmin"
S3_SERVICE = {"Service": "s3.amazonaws.com"}
VERSIONING = b"<VersioningConfiguration><Status>Enabled</Status></VersioningConfiguration>"
PASS_ROLE = {"Action": "iam:PassRole", "Resource": "*"}
_DECLARED = """
[declare]
buckets = [{name = "site", anonymous = "read"}, {name = "plain"}]
groups = [{name = "admins", policies = ["consoleAdmin"]}, {name = "viewers", policies = ["view"]}]
users = [{name = "boss", secret_key = "the-secret", groups = ["admins"], policies = ["readonly"]}]
[[declare.policies]]
name = "view"
document.Version = "2012-10-17"
document.Statement = [{Effect = "Allow", Action = "admin:ListUsers", Resource = "*"}]
"""


class _NoMetrics:
    def __getattr__(self, name):
        return lambda *_: None


def allow(action, *resources, **more):
    arns = [f"arn:aws:s3:::{each}" for each in resources]
    return {"Action": action, "Resource": arns or "*", **more}


def deny(action, *resources, **more):
    return allow(action, *resources, Effect="Deny", **more)


def admin(caller, method, path, **body):
    return caller.request(method, path, json.dumps(body).encode()).answer


def start_with_declarations(store, *, applies=True):
    declarations = read_declarations(Settings(**tomllib.loads(_DECLARED)))
    store.restart(declared=declarations.by_name())
    if applies:
        store.runner.run(apply_declarations(store.gateway, declarations))


def create_versioned(owner, *names):
    for name in names:
        owner.request("PUT", f"/{name}")
        assert owner.request("PUT", f"/{name}?versioning", VERSIONING).code == "ok"


def put_policy(owner, bucket, *statements):
    assert owner.request("PUT", f"/{bucket}?policy", policy(*statements).encode()).code == "ok"


def accept_logs(owner, bucket, **more):
    principal = {"Service": "logging.s3.amazonaws.com"}
    put_policy(owner, bucket, allow("s3:PutObject", f"{bucket}/*", Principal=principal, **more))


def put_rule(caller, source="own", destination="copy", *, role="any", prefix="", target=""):
    body = f"""<ReplicationConfiguration><Role>{role}</Role><Rule><Status>Enabled</Status>
        <Prefix>{prefix}</Prefix><Destination><Bucket>arn:aws:s3:{target}::{destination}</Bucket>
        </Destination></Rule></ReplicationConfiguration>"""
    return caller.request("PUT", f"/{source}?replication", body.encode()).code


def put_logging(caller, source, target, more=""):
    body = f"""<BucketLoggingStatus><LoggingEnabled><TargetBucket>{target}</TargetBucket>
        <TargetPrefix>logs/</TargetPrefix>{more}</LoggingEnabled></BucketLoggingStatus>"""
    return caller.request("PUT", f"/{source}?logging", body.encode()).code


def replicate(store, name, key, changed=()):
    """Sends the newest version of a key, or a change to it. Returns the failure records."""
    bucket, gateway = find_bucket(store.node.index, name), store.gateway
    versions = store.runner.run(key_versions(gateway, bucket.bucket_id, key))
    if (rules := rules_of(bucket)) is None or not versions:
        return []
    sender = Sender(
        gateway,
        "",
        LocalTarget(gateway),
        _NoMetrics(),
        1,
        HeldKeys(gateway, OldStateGuard(gateway)),
    )
    arguments = bucket, key, versions[0], rules.for_version(key, versions[0])
    return store.runner.run(
        sender.refresh(*arguments, changed) if changed else sender.send(*arguments)
    )


def deliver_log(store, name):
    """Delivers one line of a bucket's access log."""
    owner_id = find_bucket(store.node.index, name).owner_id
    files = {"1": f"{owner_id} {name} [01/Jan/2026:00:00:00 +0000]\n".encode()}
    spool = SimpleNamespace(
        completed_files=lambda: [*files], started_ms=lambda _: 0, read=files.get, remove=files.pop
    )
    store.runner.run(AccessLogDelivery(store.gateway, spool, _NoMetrics()).step())
