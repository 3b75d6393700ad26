"""Targets take their credentials, region and CA from the AWS configuration."""

import pytest
from botocore.credentials import InstanceMetadataProvider

from rucket_platform.errors import TargetError
from rucket_platform.provider.regions.certificate_authority import create_ca
from rucket_platform.targets.product import identify
from rucket_platform.targets.reachability import check_reachable
from rucket_platform.targets.selection import endpoint_target
from tests.support.stub_server import StubHandler, StubServer

URL = "https://127.0.0.1:1"
PROFILE = "[profile ci]\naws_access_key_id=key\naws_secret_access_key=s\naws_session_token=token\n"


@pytest.fixture(autouse=True)
def config(tmp_path, monkeypatch):
    monkeypatch.setenv("AWS_EC2_METADATA_DISABLED", "true")
    monkeypatch.setenv("AWS_CONFIG_FILE", str(tmp_path / "config"))
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(tmp_path / "credentials"))
    monkeypatch.delenv("AWS_CA_BUNDLE", raising=False)
    (tmp_path / "config").write_text(PROFILE)
    return tmp_path / "config"


@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig"])
def test_a_profile_supplies_what_options_and_variables_do_not(config, monkeypatch, encoding):
    certificate, bundle = create_ca("test").certificate, config.with_name("ca.pem")
    bundle.write_text(f"# Zürich\n{certificate}", encoding=encoding)
    config.write_text(f"{PROFILE}region=garage\nca_bundle={bundle}\n")
    target = endpoint_target(URL, None, None, profile="ci")
    assert (target.s3_region, target.authority) == ("garage", certificate)
    monkeypatch.setenv("AWS_REGION", "variable")
    assert endpoint_target(URL, None, None, profile="ci").s3_region == "variable"
    assert endpoint_target(URL, "option", None, profile="ci").s3_region == "option"


def test_requests_carry_the_session_token_and_reveal_the_product():
    tokens = set()

    class Store(StubHandler):
        def version_string(self):
            return "Store 1.2"

        def do_GET(self):
            tokens.add(self.headers["x-amz-security-token"])
            self.respond(200, b"<ListAllMyBucketsResult/>")

    with StubServer(Store) as server:
        target = endpoint_target(server.url, None, None, profile="ci")
        check_reachable(target)
        assert identify(target).product == "Store 1.2"
    assert tokens == {"token"}


def test_the_instance_role_is_not_in_the_chain(monkeypatch):
    monkeypatch.setattr(InstanceMetadataProvider, "load", lambda _: pytest.fail("it was consulted"))
    with pytest.raises(TargetError, match="credentials are required"):
        endpoint_target(URL, None, None)


def test_an_invalid_configuration_is_explained(config):
    with pytest.raises(TargetError, match=r"\(typo\) could not be found"):
        endpoint_target(URL, None, None, profile="typo")
    with pytest.raises(TargetError, match="no valid PEM certificate"):
        endpoint_target(URL, None, None, profile="ci", ca_bundle=config)
    config.write_text(PROFILE, encoding="utf-16")
    with pytest.raises(TargetError, match="UTF-8"):
        endpoint_target(URL, None, None, profile="ci")
