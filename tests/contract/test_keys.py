from tests.contract.modes import MASTER_KEY, WAIT_S
from tests.contract.promises import cells
from tests.support.clients import code_of
from tests.support.polling import wait_until

_NEW_KEY = "6b" * 32


@cells("keys")
def test_the_root_key_and_the_master_key_change(deployment):
    old_client = deployment.populate().client()

    for server in deployment.servers:
        server.config["auth"] |= {"access_key": "second-root", "secret_key": "second-secret"}
        server.config["storage"]["encryption"] = {
            "master_key": _NEW_KEY,
            "previous_keys": [MASTER_KEY],
        }
    deployment.restart()

    def is_rotated():
        answers = (deployment.query("admin", "master-key", "list", server=each) for each in servers)
        states = [sorted(key["state"] for key in each.get("keys", ())) for each in answers]
        return states == [["active", "unused"]] * len(servers)

    servers = deployment.servers
    old_client.close()
    assert code_of(old_client.list_buckets) == "InvalidAccessKeyId"
    wait_until(is_rotated, "the old master key is unused", WAIT_S, 1)
    for server in servers:
        del server.config["storage"]["encryption"]["previous_keys"]
    deployment.restart()
    deployment.verify()
    deployment.write(3, ServerSideEncryption="AES256")
    deployment.await_healthy()
