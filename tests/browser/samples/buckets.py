"""Buckets with typical settings."""

import json

from tests.console.client import ConsoleClient
from tests.console.html_forms import Form
from tests.console.servers import client_of, console_url
from tests.support.server import RucketProcess

_SETTINGS = "/buckets/product-images/settings"
PAGES = [
    "/buckets",
    "/buckets/product-images",
    "/buckets/audit-archive/settings/lock",
    "/operations/limits",
    "/operations/limits/edit?name=root",
    *(
        f"{_SETTINGS}/{name}"
        for name in """
        versioning lifecycle lifecycle/rule quota tags policy cors cors/rule notifications
        lifecycle/xml public-access website regions delete rate-limits compression
        """.split()
    ),
]


def seed(server: RucketProcess) -> None:
    s3 = client_of(server, "s3")
    for name in ("analytics-events", "database-backups", "ml-training-data", "product-images"):
        s3.create_bucket(Bucket=name)
        for number in range(len(name) % 5 + 1):
            s3.put_object(Bucket=name, Key=f"2026/part-{number}", Body=bytes(len(name) * 9000))
    s3.create_bucket(Bucket="audit-archive", ObjectLockEnabledForBucket=True)
    retention = {"DefaultRetention": {"Mode": "GOVERNANCE", "Years": 7}}
    s3.put_object_lock_configuration(
        Bucket="audit-archive",
        ObjectLockConfiguration={"ObjectLockEnabled": "Enabled", "Rule": retention},
    )
    bucket = {"Bucket": "product-images"}
    s3.put_bucket_versioning(**bucket, VersioningConfiguration={"Status": "Enabled"})
    s3.put_object(**bucket, Key="2026/part-0", Body=bytes(50_000))
    tags = [{"Key": "team", "Value": "storefront"}, {"Key": "environment", "Value": "production"}]
    s3.put_bucket_tagging(**bucket, Tagging={"TagSet": tags})
    statement = {
        "Sid": "PublicThumbnails",
        "Effect": "Allow",
        "Principal": "*",
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::product-images/thumbnails/*",
    }
    policy = json.dumps({"Version": "2012-10-17", "Statement": [statement]})
    s3.put_bucket_policy(**bucket, Policy=policy)
    cors = {
        "ID": "storefront",
        "AllowedOrigins": ["https://shop.example.com", "https://admin.example.com"],
        "AllowedMethods": ["GET", "PUT"],
        "ExposeHeaders": ["ETag"],
    }
    s3.put_bucket_cors(**bucket, CORSConfiguration={"CORSRules": [cors]})
    rules = [
        {
            "ID": "clean-up",
            "Status": "Enabled",
            "Filter": {},
            "NoncurrentVersionExpiration": {"NoncurrentDays": 30, "NewerNoncurrentVersions": 3},
            "AbortIncompleteMultipartUpload": {"DaysAfterInitiation": 7},
        },
        {
            "ID": "archive-originals",
            "Status": "Disabled",
            "Filter": {"Prefix": "originals/"},
            "Transitions": [
                {"Days": 30, "StorageClass": "STANDARD_IA"},
                {"Days": 365, "StorageClass": "GLACIER_IR"},
            ],
        },
    ]
    s3.put_bucket_lifecycle_configuration(**bucket, LifecycleConfiguration={"Rules": rules})
    with ConsoleClient(console_url(server)) as console:
        Form(console.sign_in(), f"{_SETTINGS}/quota").save(size="1", unit="MiB", objects="100000")
        Form(console, f"{_SETTINGS}/rate-limits").save(read_bytes_per_s="200 MiB")
        edit = "/operations/limits/edit?name=root"
        Form(console, edit, "form=quota").save(max_bytes="2 TiB")
        Form(console, edit, "form=account").save(write_requests_per_s="50000")
