"""Moves the files in ``files`` with a Python client, and prints the time in seconds.

Usage: transfers.py CLIENT DIRECTION BUCKET COUNT THREADS

Each client imports its own library, because DuckDB runs in a separate environment.
"""

import os
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

HOST = os.environ["AWS_ENDPOINT_URL"].removeprefix("http://")


def with_boto3(direction, bucket, _threads):
    import boto3  # noqa: PLC0415

    s3 = boto3.client("s3")
    if direction == "upload":
        return lambda key: s3.upload_file(f"files/{key}", bucket, key)
    return lambda key: s3.download_file(bucket, key, f"{key}.copy")


def with_crt(direction, bucket, _threads):
    from awscrt import auth, http, s3  # noqa: PLC0415

    region = os.environ["AWS_REGION"]
    keys = auth.AwsCredentialsProvider.new_environment()
    signing = s3.create_default_s3_signing_config(region=region, credential_provider=keys)
    client = s3.S3Client(
        region=region, signing_config=signing, tls_mode=s3.S3RequestTlsMode.DISABLED
    )

    def move(key):
        headers = http.HttpHeaders([("host", HOST)])
        if direction == "upload":
            headers.add("content-length", str(Path("files", key).stat().st_size))
            method, options = "PUT", {"send_filepath": f"files/{key}"}
        else:
            method, options = "GET", {"recv_filepath": f"{key}.copy"}
        request = http.HttpRequest(method, f"/{bucket}/{key}", headers)
        kind = s3.S3RequestType[f"{method}_OBJECT"]
        client.make_request(type=kind, request=request, **options).finished_future.result()

    return move


def with_duckdb(_direction, bucket, threads):
    import duckdb  # noqa: PLC0415

    config = {
        "threads": threads,
        "autoinstall_known_extensions": False,
        "allow_unsigned_extensions": True,  # conda-forge builds the extension.
        "extension_directory": f"{sys.prefix}/duckdb/extensions",
    }
    database = duckdb.connect(config=config)
    database.execute(
        "LOAD httpfs; SET enable_progress_bar = false; CREATE SECRET (TYPE s3, USE_SSL false, "
        f"URL_STYLE 'path', ENDPOINT '{HOST}', KEY_ID '{os.environ['AWS_ACCESS_KEY_ID']}', "
        f"SECRET '{os.environ['AWS_SECRET_ACCESS_KEY']}')"
    )
    query = "SELECT sum(n) FROM read_csv(?)"
    return lambda _: database.execute(query, [f"s3://{bucket}/*.csv"]).fetchone()


def main(client, direction, bucket, count, threads):
    create = {"boto3": with_boto3, "crt": with_crt, "duckdb": with_duckdb}[client]
    move = create(direction, bucket, int(threads))
    keys = [f"{number}.csv" for number in range(1 if client == "duckdb" else int(count))]
    started_s = time.perf_counter()
    with ThreadPoolExecutor(int(threads)) as pool:
        list(pool.map(move, keys))
    sys.stdout.write(f"{time.perf_counter() - started_s}\n")


if __name__ == "__main__":
    main(*sys.argv[1:])
