import pytest

from chaos.soak.clients import BUCKETS, Client
from tests.support.clients import client_of
from tests.support.server import RucketProcess


@pytest.fixture(scope="module")
def s3(tmp_path_factory):
    with RucketProcess(tmp_path_factory.mktemp("soak"), {"server": {"workers": 1}}) as server:
        client = client_of(server)
        for bucket in BUCKETS:
            client.create_bucket(Bucket=bucket)
        yield client


def test_a_correct_store_returns_no_wrong_object(s3):
    client = Client([s3], 0, 2, seed=1)
    client.fill()
    for _ in range(40):
        client.step()
    client.read_all()

    assert (client.totals.wrong_reads, client.totals.failures) == ([], [])
    assert client.totals.operation_count == 40


def test_lost_and_outdated_objects_are_found(s3):
    client = Client([s3], 1, 1, seed=1)
    client.fill()
    (bucket, outdated), (_, lost) = sorted(client.names)
    old = s3.get_object(Bucket=bucket, Key=outdated)["Body"].read()
    client.fill()
    s3.put_object(Bucket=bucket, Key=outdated, Body=old)
    s3.delete_object(Bucket=bucket, Key=lost)

    assert client.read_all() == {(bucket, outdated)}
    assert [text.split()[0] for text in client.totals.wrong_reads] == [
        f"{bucket}/{outdated}",
        f"{bucket}/{lost}",
    ]
