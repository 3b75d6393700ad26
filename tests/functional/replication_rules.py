"""Sets up bucket replication between real servers."""

from tests.support.server import ROOT


def target_settings(name, server, **settings):
    return {
        "name": name,
        "url": server.endpoint,
        "access_key": ROOT.access_key,
        "secret_key": ROOT.secret_key,
        **settings,
    }


def create_versioned(client, *names):
    for name in names:
        client.create_bucket(Bucket=name)
        client.put_bucket_versioning(Bucket=name, VersioningConfiguration={"Status": "Enabled"})


def replication_rule(arn, priority=1, **rule):
    return {
        "ID": f"rule-{priority}",
        "Priority": priority,
        "Filter": {},
        "Status": "Enabled",
        "DeleteMarkerReplication": {"Status": "Enabled"},
        "Destination": {"Bucket": arn},
        **rule,
    }


def replicate(client, bucket, *rules):
    configuration = {"Role": "arn:aws:iam::123456789012:role/any", "Rules": list(rules)}
    client.put_bucket_replication(Bucket=bucket, ReplicationConfiguration=configuration)
    return configuration
