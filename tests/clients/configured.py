"""Command-line S3 clients, configured with an endpoint and the keys of a user."""

from collections.abc import Sequence
from pathlib import Path

from tests.clients.command_line import CommandLine
from tests.clients.file_trees import digest
from tests.support.server import Credentials
from tests.support.target import Target


def aws_as(
    target: Target, program: Sequence[str], home: Path, credentials: Credentials
) -> CommandLine:
    """The aws command with somebody's keys, path-style addresses and no retries."""
    config = home / ".aws" / "config"
    config.parent.mkdir(exist_ok=True)
    config.write_text("[default]\nmax_attempts = 1\ns3 =\n  addressing_style = path\n")
    environment = {
        "AWS_ACCESS_KEY_ID": credentials.access_key,
        "AWS_SECRET_ACCESS_KEY": credentials.secret_key,
        "AWS_DEFAULT_REGION": target.region,
        "AWS_EC2_METADATA_DISABLED": "true",
    }
    return CommandLine([*program, "--endpoint-url", target.endpoint], home, environment)


RCLONE_ROOT_OPTIONS = ("--config", "/dev/null", "--retries", "1", "--low-level-retries", "1")


def rclone_as(
    target: Target, program: list[str], home: Path, credentials: Credentials
) -> CommandLine:
    """A rclone whose remote `store:` is the endpoint with somebody's keys."""
    remote = {
        "TYPE": "s3",
        "PROVIDER": "Other",
        "ENDPOINT": target.endpoint,
        "REGION": target.region,
        "ACCESS_KEY_ID": credentials.access_key,
        "SECRET_ACCESS_KEY": credentials.secret_key,
    }
    environment = {f"RCLONE_CONFIG_STORE_{name}": value for name, value in remote.items()}
    return CommandLine(program, home, environment)


def restic_as(
    target: Target, program: list[str], home: Path, credentials: Credentials, bucket: str
) -> CommandLine:
    """A restic whose repository lies in the bucket, with somebody's keys."""
    environment = {
        "AWS_ACCESS_KEY_ID": credentials.access_key,
        "AWS_SECRET_ACCESS_KEY": credentials.secret_key,
        "AWS_DEFAULT_REGION": target.region,
        "RESTIC_REPOSITORY": f"s3:{target.endpoint}/{bucket}/repository",
        "RESTIC_PASSWORD": "correct horse",
    }
    options = ("--retry-lock", "0", "-o", "s3.bucket-lookup=path")
    return CommandLine([*program, *options], home, environment)


def s3cmd_as(
    target: Target, program: list[str], home: Path, credentials: Credentials
) -> CommandLine:
    """The s3cmd command with somebody's keys in a configuration file."""
    host = target.endpoint.partition("://")[2]
    config = home / f"{digest(repr(credentials).encode())}.s3cfg"
    settings = {
        "access_key": credentials.access_key,
        "secret_key": credentials.secret_key,
        "bucket_location": target.region,
        "host_base": host,
        "host_bucket": host,
        "use_https": str(target.endpoint.startswith("https")),
        "max_retries": "1",
        "multipart_chunk_size_mb": "5",
        "progress_meter": "False",
    }
    lines = [f"{name} = {value}" for name, value in settings.items()]
    config.write_text("\n".join(["[default]", *lines, ""]))
    return CommandLine([*program, "-c", str(config)], home, {})
