"""Enables server access logs for a bucket, and reads the delivered records."""

import json
import re

FIELDS = re.compile(r'\[[^\]]*\]|"[^"]*"|[^ ]+')
NAMES = """
    owner bucket time remote requester request_id operation key request status error_code sent size
    total turnaround referer agent version host_id signature cipher authentication host tls arn acl
    region
""".split()


def allow(s3, bucket, source="*", prefix=""):
    """Lets S3 deliver logs to a bucket, as its documentation has it."""
    statement = {
        "Effect": "Allow",
        "Principal": {"Service": "logging.s3.amazonaws.com"},
        "Action": "s3:PutObject",
        "Resource": f"arn:aws:s3:::{bucket}/{prefix}*",
        "Condition": {"ArnLike": {"aws:SourceArn": f"arn:aws:s3:::{source}"}},
    }
    s3.put_bucket_policy(
        Bucket=bucket, Policy=json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    )


def enable(s3, bucket, target, prefix="", **more):
    enabled = {"TargetBucket": target, "TargetPrefix": prefix, **more}
    s3.put_bucket_logging(Bucket=bucket, BucketLoggingStatus={"LoggingEnabled": enabled})


def keys(s3, bucket, prefix=""):
    listed = s3.list_objects_v2(Bucket=bucket, Prefix=prefix).get("Contents", [])
    return [entry["Key"] for entry in listed]


def lines(s3, bucket, prefix=""):
    """All that was delivered so far, by names of fields."""
    found = []
    for key in keys(s3, bucket, prefix):
        text = s3.get_object(Bucket=bucket, Key=key)["Body"].read().decode()
        assert text.endswith("\n")
        for line in text.splitlines():
            fields = FIELDS.findall(line)
            assert len(fields) == len(NAMES), line
            found.append(dict(zip(NAMES, fields, strict=True)))
    return found
