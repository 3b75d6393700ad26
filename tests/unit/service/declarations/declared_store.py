"""A store whose nodes start with given declarations, and the entries of such files."""

import json
import tomllib
from dataclasses import replace

from rucket.config.declarations import read_declarations
from rucket.config.settings import Settings
from rucket.service.context import ApiBehavior
from rucket.service.declarations.access.watching import check_access
from rucket.service.declarations.applying import apply_declarations
from rucket.service.identity.iam import find_iam_user
from rucket.service.identity.user_administration import NewAccessKey
from rucket.service.identity.users import find_requester
from rucket.service.minio.users import put_access_key
from rucket.wire.app import make_app
from tests.unit.fakes import ALICE, ROOT, SETTINGS
from tests.unit.in_process_client import Client
from tests.unit.wire.iam_client import Iam

RELEASED_VERSION = 9
BUILT_IN = "arn:aws:iam::aws:policy/"


def bucket_entry(anonymous):
    return f'[[declare.buckets]]\nname = "data"\nanonymous = "{anonymous}"\n'


PLAIN_BUCKET = '[[declare.buckets]]\nname = "data"\n'


def user_entry(secret="first-secret", policies=("readwrite",), key="app", groups=()):
    return (
        f'[[declare.users]]\nname = "app"\naccess_key = "{key}"\nsecret_key = "{secret}"\n'
        f"policies = {json.dumps(policies)}\ngroups = {json.dumps(groups)}\n"
    )


def policy_document(*actions, resource="data/*", effect="Allow", **more):
    statement = {"Effect": effect, "Action": actions, "Resource": f"arn:aws:s3:::{resource}"}
    return json.dumps({"Version": "2012-10-17", "Statement": [statement | more]})


def policy_entry(*actions):
    return f"[[declare.policies]]\nname = 'own'\ndocument = '{policy_document(*actions)}'\n"


def group_entry(*policies):
    return f'[[declare.groups]]\nname = "team"\npolicies = {json.dumps(policies)}\n'


class Store:
    """A site whose nodes start with the given files."""

    def __init__(self, site, region=SETTINGS.region):
        self.site = site
        self._settings = replace(site.gateway.settings, region=region)
        self.iam = Iam(site.gateway, ROOT.access_key_id, ROOT.secret_access_key)
        self._started = {}

    async def start(self, text, node="a", apply=apply_declarations):
        declared = read_declarations(Settings(**tomllib.loads(text)))
        api = ApiBehavior(aws_bucket_defaults=None)
        settings = replace(self._settings, api=api, declared=declared.by_name())
        self._started[node] = replace(self.site.gateway, settings=settings), declared, node
        await apply(*self._started[node])
        for key in ("open/k", "k"):
            await self.request(ROOT, "PUT", f"/data/{key}")

    async def problems(self, node="a"):
        return list((await check_access(*self._started[node])).values())

    async def request(self, user, method, target, body=b""):
        return await Client(make_app(self.site.gateway), user).request(method, target, body)

    async def may(self, user, method="GET", target="/data/k"):
        return (await self.request(user, method, target)).status == 200

    async def app_may(self, method="GET", secret="first-secret", key="app"):
        return await self.may(replace(ALICE, access_key_id=key, secret_access_key=secret), method)

    async def put_policy(self, document):
        assert (await self.request(ROOT, "PUT", "/data?policy", document.encode())).status < 300

    async def set_secret(self, secret):
        context = self.site.gateway
        self.site.gateway.clock.now_ms += 5000
        user = find_iam_user(context, find_requester(context, ROOT.name).account_id, "app")
        await put_access_key(context, user, NewAccessKey("app", secret))
