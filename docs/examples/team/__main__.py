"""An application team's bucket, user and key, in the team's own Pulumi project."""

import os

import pulumi
import pulumi_aws as aws

# The key, the region and the CA certificate come from the environment.
url = os.environ["AWS_ENDPOINT_URL_S3"]
rucket = aws.Provider(
    "rucket",
    endpoints=[{"s3": url, "s3control": url, "iam": url, "sts": url}],
    s3_use_path_style=True,
    skip_credentials_validation=True,
    skip_metadata_api_check=True,
    skip_region_validation=True,
    skip_requesting_account_id=True,
)
options = pulumi.ResourceOptions(provider=rucket)

bucket = aws.s3.Bucket("thumbnails", bucket="thumbnails", opts=options)
user = aws.iam.User("app", name="thumbnailer", opts=options)
statement = {
    "Effect": "Allow",
    "Action": ["s3:GetObject", "s3:PutObject"],
    "Resource": pulumi.Output.format("arn:aws:s3:::{0}/*", bucket.bucket),
}
policy = pulumi.Output.json_dumps({"Version": "2012-10-17", "Statement": [statement]})
aws.iam.UserPolicy("app", user=user.name, policy=policy, opts=options)
key = aws.iam.AccessKey("app", user=user.name, opts=options)

pulumi.export("key", {"access_key_id": key.id, "secret_access_key": key.secret})
