"""A stack stores a bucket policy after the users that the policy names."""

from tests.unit.platform.aws_stacks import run_program, stack_config, template


def test_a_bucket_waits_only_for_the_users_that_its_policy_names():
    allow = {
        "Effect": "Allow",
        "Principal": {"AWS": "arn:aws:iam::123456789012:user/rucket/ann"},
        "Action": "s3:GetObject",
        "Resource": "arn:aws:s3:::shared/*",
    }
    first, *others = template()["rucket:topology"]["regions"]
    listing = {"Effect": "Allow", "Action": "s3:ListAllMyBuckets", "Resource": "*"}
    contents = {
        "buckets": [{"name": "shared", "policy": {"Version": "2012-10-17", "Statement": [allow]}}],
        "users": [
            {"name": name, "policy": {"Version": "2012-10-17", "Statement": [listing]}}
            for name in ("ann", "bea")
        ],
    }

    report = run_program(stack_config(template(), {}, regions=[first | contents, *others]))

    assert report["error"] is None
    dependencies = report["dependencies"][f"Bucket {first['name']}-shared"]
    users = [each for each in dependencies if each.startswith("IamUser ")]
    assert users == [f"IamUser {first['name']}-ann"]
