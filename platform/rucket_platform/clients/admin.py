"""A client for a region's admin API.

This JSON API is served on the S3 port. The client authenticates with the root credentials.
"""

from __future__ import annotations

import json
import time
from dataclasses import dataclass, field
from datetime import UTC, datetime
from enum import StrEnum
from types import SimpleNamespace
from typing import TYPE_CHECKING, Any
from urllib.parse import quote, urlencode

import httpx

from rucket_platform.clients.ca_certificates import ssl_context_for
from rucket_platform.clients.signing import Signer, in_header, prepare
from rucket_platform.errors import AdminApiError, ServerUnreachable
from rucket_platform.wait import poll

if TYPE_CHECKING:
    from collections.abc import Callable, Mapping, Sequence

    from rucket_platform.clients.connection import Connection

_TIMEOUT_S = 30.0
_USERS_PER_PAGE = 500
_COMPARISON_POLL_INTERVAL_S = 1.0
# A comparison survives the restart of a node, whereas a new comparison reads all data again.
_COMPARISON_OUTAGE_S = 180.0
_ABSENCE_TIMEOUT_S = 90.0
_FAILURE_DETECTION_S = 15.0
# A safety check examines every blob, so its duration grows with the number of objects.
_SAFETY_CHECK_TIMEOUT_S = 1800.0


@dataclass(frozen=True, slots=True)
class ServerInfo:
    """The identity and version of the responding server."""

    version: str
    region: str
    node_id: str
    started_at: str


@dataclass(frozen=True, slots=True)
class MemberRecord:
    """The state of a cluster node, as reported by the responding node.

    Attributes:
        role: `leader`, `follower` or `unreachable`.
        behind_entries: The number of Raft log entries by which the node lags.
    """

    name: str
    role: str
    behind_entries: int


class SafetyCheck(StrEnum):
    """A safety check to run before stopping or destroying nodes. The value is the API route."""

    STOP = "ok-to-stop"
    DESTROY = "safe-to-destroy"


@dataclass(frozen=True, slots=True)
class NodeBacklog:
    """The repair backlog of a reachable node.

    Attributes:
        is_counting: Whether the node is still counting. If so, `missing_blobs` is a lower bound.
    """

    missing_blobs: int
    is_counting: bool


@dataclass(frozen=True, slots=True)
class DeviceRecord:
    """A blob device of one node.

    Attributes:
        state: `ok`, `failed`, `lost`, `draining` or `drained`.
    """

    number: int
    path: str
    state: str
    used_bytes: int


@dataclass(frozen=True, slots=True)
class BlobHolder:
    """A node that holds, or should hold, a fragment or replica of a blob.

    Attributes:
        state: `present`, `missing`, `unreachable` or `surplus`.
        fragment: The fragment number, or None for a replica.
    """

    node: str
    state: str
    fragment: int | None


@dataclass(frozen=True, slots=True)
class BlobLocation:
    """Where a blob is stored.

    Attributes:
        layout: The data and parity fragment counts, such as `4+2`, or `copies` for replicas.
    """

    blob_id: str
    layout: str
    holders: tuple[BlobHolder, ...]


@dataclass(frozen=True, slots=True)
class PeerRegionStatus:
    """The replication state of a peer region, as reported by the region that replicates to it.

    Attributes:
        name: The peer's S3 region name.
        state: `following`, `filling`, `unreachable`, `refused` or `waiting`.
        reason: An explanation of the state, if there is any.
        lag_s: The age of the oldest change that the peer has not received.
        waiting_records: The number of changes that the peer has not received.
        waiting_bytes: The amount of object data that the peer has not received.
    """

    name: str
    state: str
    reason: str
    lag_s: float
    waiting_records: int
    waiting_bytes: int

    @property
    def is_caught_up(self) -> bool:
        """Whether the peer has received every change from the responding region."""
        is_following = self.state == "following"
        return is_following and not (self.lag_s or self.waiting_records or self.waiting_bytes)


@dataclass(frozen=True, slots=True)
class CatchUpStatus:
    """The progress of a region that serves no clients until it has caught up.

    Attributes:
        reason: `new`, `restored`, `rolled-back`, `outdated` or `restoring`.
        waits: What the region waits for. Each text can follow the word "because".
        version_count, size_bytes: The object versions that the region has so far.
    """

    reason: str
    waits: tuple[str, ...]
    version_count: int
    size_bytes: int


@dataclass(frozen=True, slots=True)
class GeoStatus:
    """A region's replication status.

    Attributes:
        region: The S3 region name of the responding region.
        is_joined: Whether the region replicates. A region with existing data stays independent
            until it is joined explicitly.
        conflict_count: The number of retained versions that lost a conflict with another
            region.
        peers: The other regions of the deployment.
        catch_up: None unless the region is catching up.
    """

    region: str
    is_joined: bool
    conflict_count: int
    peers: tuple[PeerRegionStatus, ...]
    catch_up: CatchUpStatus | None = None


@dataclass(frozen=True, slots=True)
class PeerComparison:
    """The result of comparing a region with a peer region.

    Attributes:
        result: `running`, `equal`, `different`, `undecided` or `unknown`.
    """

    result: str
    reason: str = ""


@dataclass(frozen=True, slots=True)
class DataCheck:
    """The progress of one region in checking its stored data.

    Attributes:
        region: The S3 region name.
        lost_count: The number of versions that the region must still fetch from other regions.
    """

    region: str
    checked_bytes: int
    total_bytes: int
    lost_count: int


@dataclass(frozen=True, slots=True)
class UserRecord:
    """A user as reported by the server."""

    name: str
    canonical_id: str
    display_name: str
    email: str | None
    source: str
    access_key_ids: tuple[str, ...]


@dataclass(frozen=True, slots=True)
class AccessKeyPair:
    """An access key ID and its secret."""

    access_key_id: str
    secret_access_key: str = field(repr=False)


class AdminClient:
    """A client for a region's admin API.

    Every method raises `AdminApiError` if the server refuses the request, and `ServerUnreachable`
    if the server does not respond.

    Args:
        connection: The region's endpoint and credentials.
        transport: A custom transport, for a region that this machine cannot reach directly.
    """

    def __init__(
        self, connection: Connection, transport: httpx.BaseTransport | None = None
    ) -> None:
        self._connection = connection
        self._transport = transport

    @property
    def connection(self) -> Connection:
        """The endpoint and credentials, for the clients of the region's other APIs."""
        return self._connection

    @property
    def transport(self) -> httpx.BaseTransport | None:
        """The custom transport, if there is one."""
        return self._transport

    def info(self) -> ServerInfo:
        """Return the identity and version of the server."""
        body = self._request("GET", "/info")
        return ServerInfo(
            version=str(body["version"]),
            region=str(body["region"]),
            node_id=str(body["node_id"]),
            started_at=str(body["started_at"]),
        )

    def document(self, path: str) -> dict[str, Any]:
        """Return the whole response to a GET request for a path such as `/_cluster/nodes`."""
        return self._request("GET", path, base="")

    def members(self) -> tuple[MemberRecord, ...]:
        """Return the nodes of the cluster. A standalone server refuses this request."""
        body = self._request("GET", "/_cluster/status", base="")
        try:
            return tuple(
                MemberRecord(
                    str(member["name"]), str(member["role"]), int(member.get("behind_entries") or 0)
                )
                for member in body["members"]
            )
        except (KeyError, TypeError, ValueError) as error:
            raise AdminApiError(httpx.codes.OK, "UnexpectedAnswer", str(body)[:200]) from error

    def remove_node(self, name: str, *, is_lost: bool) -> None:
        """Drain a node, or remove a lost node immediately. An unknown node is ignored.

        The server refuses to forcibly remove a reachable node that is not safe to destroy. A node
        that has just died still counts as reachable, so this method retries for a short time if the
        request is refused for that reason.

        Raises:
            AdminApiError: The server refuses the removal. The message gives the reasons.
        """
        path = f"/_cluster/nodes/{name}?force={str(is_lost).lower()}"
        refusals: list[AdminApiError] = []

        def is_removed() -> bool:
            try:
                self._request("DELETE", path, base="")
            except AdminApiError as error:
                if is_lost and error.code == "RegionNeedsNode":
                    refusals[:] = [error]
                    return False
                if error.status != httpx.codes.NOT_FOUND:
                    raise
            return True

        if not poll(is_removed, timeout_s=_FAILURE_DETECTION_S):
            raise refusals[0]

    def add_node(self, name: str, address: str) -> None:
        """Add a new or previously removed node to the cluster."""
        self._request("POST", "/_cluster/nodes", {"name": name, "address": address}, base="")

    def node_address(self, name: str) -> str:
        """Return a node's peer address, or an empty string if the node is not in the cluster."""
        body = self._request("GET", "/_cluster/nodes", base="")
        return next((str(node["address"]) for node in body["nodes"] if node["name"] == name), "")

    def node_names(self) -> frozenset[str]:
        """Return the names of all nodes in the cluster, including nodes that are leaving."""
        body = self._request("GET", "/_cluster/nodes", base="")
        return frozenset(str(node["name"]) for node in body["nodes"])

    def node_health(self) -> dict[str, str]:
        """Return each node's health (`healthy`, `warning` or `failed`) as the server sees it."""
        body = self._request("GET", "/_cluster/nodes", base="")
        return {str(node["name"]): str(node["health"]) for node in body["nodes"]}

    def is_caught_up(self, name: str) -> bool:
        """Return whether a node is an up-to-date Raft voter with no missing blobs."""
        body = self._request("GET", "/_cluster/nodes", base="")
        for node in body["nodes"]:
            if node["name"] == name and node["work"] is not None and not node.get("is_counting"):
                missing_blobs, _, _, unseen_records = node["work"]
                is_behind = node["behind_entries"] or missing_blobs or unseen_records
                return node["role"] in {"leader", "follower"} and not is_behind
        return False

    def agreed_placement(self) -> str:
        """Return the placement that all nodes use, or an empty string if they do not agree yet."""
        return str(self._request("GET", "/_cluster/nodes", base="")["placement"]["agreed"] or "")

    def run_check(self, check: SafetyCheck, names: Sequence[str]) -> tuple[str, ...]:
        """Return the reasons why the action is unsafe."""
        path = f"/_cluster/{check}?{urlencode({'nodes': ','.join(names)})}"
        body = self._request("GET", path, base="", timeout_s=_SAFETY_CHECK_TIMEOUT_S)
        return () if body["is_safe"] else tuple(body["reasons"]) or ("No reason was given.",)

    def backlogs(self) -> dict[str, NodeBacklog]:
        """Return the repair backlog of each reachable node, keyed by node name."""
        found = {}
        for node in self._request("GET", "/_cluster/nodes", base="").get("nodes", ()):
            if node["role"] != "unreachable":
                missing_blobs = node["work"][0] if node["work"] else 0
                is_counting = bool(node["is_counting"])
                found[str(node["name"])] = NodeBacklog(int(missing_blobs), is_counting)
        return found

    def has_buckets(self) -> bool:
        """Whether any user has a bucket in the region."""
        return bool(self._request("GET", "/buckets")["buckets"])

    def buckets(self) -> dict[str, dict[str, Any]]:
        """Return the owner and the usage of every account's buckets, by name."""
        found, after = dict[str, dict[str, Any]](), ""
        while True:
            page = self._request("GET", f"/buckets?{urlencode({'after': after})}")
            found |= {bucket["name"]: bucket for bucket in page["buckets"]}
            if not (after := page.get("next", "")):
                return found

    def devices(self) -> tuple[DeviceRecord, ...]:
        """List the blob devices of the node that responds."""
        return tuple(
            DeviceRecord(
                int(device["number"]), device["path"], device["state"], int(device["used_bytes"])
            )
            for device in self._request("GET", "/devices")["devices"]
        )

    def forget_device(self, number: int) -> None:
        """Remove the record of a lost device from the responding node."""
        self._request("DELETE", f"/devices/{number}")

    def overview(self) -> dict[str, Any]:
        """Return the `state` of the region, its `nodes` and its `problems`. Needs no quorum."""
        return self._request("GET", "/overview")

    def jobs(self) -> dict[str, Any]:
        """Return the background jobs of all `nodes`, and the jobs that are `paused`."""
        return self._request("GET", "/jobs")

    def bucket_replication(self, bucket: str) -> dict[str, Any]:
        """Return the progress of a bucket's replication `targets`."""
        return self._request("GET", f"/replication/{bucket}")

    def start_job(self, name: str) -> None:
        """Run a background job on all nodes now, instead of at its next scheduled time."""
        self._request("POST", f"/jobs/{name}/start")

    def locate(self, bucket: str, key: str) -> tuple[BlobLocation, ...]:
        """Return the locations of an object's blobs.

        The result is empty for an object that is stored inline with its metadata.
        """
        query = urlencode({"bucket": bucket, "key": key}, quote_via=quote)
        return tuple(
            BlobLocation(
                blob["blob_id"],
                blob["kept_as"],
                tuple(
                    BlobHolder(holder["node"], holder["state"], holder["fragment"])
                    for holder in blob["holders"]
                ),
            )
            for blob in self._request("GET", f"/_cluster/objects?{query}", base="")["blobs"]
        )

    def is_upgrade_finalized(self) -> bool:
        """Return whether the upgrade is finalized, or True if the server does not report this."""
        return bool(self._upgrade_status().get("is_finished", True))

    def newest_version(self) -> int:
        """Return the newest cluster version that the node supports, or 0 if it is not reported."""
        return int(self._upgrade_status().get("newest_version", 0))

    def _upgrade_status(self) -> dict[str, Any]:
        try:
            return self._request("GET", "/_cluster/upgrade", base="")
        except AdminApiError as error:
            if error.status == httpx.codes.NOT_FOUND:
                return {}
            raise

    def finalize_upgrade(self) -> None:
        """Finalize the upgrade to enable new formats. Fails if nodes run different releases."""
        self._request("POST", "/_cluster/upgrade", base="")

    def geo_status(self) -> GeoStatus:
        """Return the replication status. Fails if replication is not configured."""
        return parse_geo_status(self._request("GET", "/_geo/status", base=""))

    def mark_first_deployment(self) -> None:
        """Let a new region serve without the regions that do not respond, as they have no data."""
        self._request("POST", "/_geo/serve", {"first_deployment": True}, base="")

    def change_absence(
        self, regions: Sequence[str], *, is_away: bool, is_planned: bool, is_forced: bool
    ) -> dict[str, Any]:
        """Declare regions away in all surviving regions, or cancel that declaration."""
        body = {"region": regions, "away": is_away, "dry_run": is_planned, "force": is_forced}
        return self._request("POST", "/_geo/away", body, base="", timeout_s=_ABSENCE_TIMEOUT_S)

    def compare_regions(
        self, *, stall_timeout_s: float, on_progress: Callable[[Sequence[DataCheck]], None]
    ) -> dict[str, PeerComparison]:
        """Compare the region with its peers, and return the results by S3 region name.

        Every region also reads its stored data, and fetches damaged data again. A comparison that
        makes no progress for `stall_timeout_s` has the result `running`.
        """
        token = self._request("POST", "/_geo/verify", {"data": True}, base="").get("token", "")
        path = f"/_geo/verify?{urlencode({'token': token})}"
        progressed_s = responded_s = time.monotonic()
        previous: tuple[DataCheck, ...] = ()
        while True:
            try:
                body = self._request("GET", path, base="")
            except (AdminApiError, ServerUnreachable) as error:
                if isinstance(error, AdminApiError) and httpx.codes.is_client_error(error.status):
                    raise
                if time.monotonic() - responded_s >= min(stall_timeout_s, _COMPARISON_OUTAGE_S):
                    raise
            else:
                responded_s = time.monotonic()
                results, checks = parse_comparison(body), _parse_data_checks(body)
                if all(peer.result != "running" for peer in results.values()):
                    return results
                if checks != previous:
                    previous, progressed_s = checks, responded_s
                    on_progress(checks)
                elif responded_s - progressed_s >= stall_timeout_s:
                    return results
            time.sleep(_COMPARISON_POLL_INTERVAL_S)

    def is_about_to_join(self) -> bool:
        """Return whether the region is empty and is about to join replication automatically."""
        if self.geo_status().is_joined:
            return False
        try:
            contents = self._request("POST", "/_geo/join", {"dry_run": True}, base="")
        except AdminApiError:
            # The region has joined since the previous request.
            return False
        return not contents["buckets"] and not contents["users"]

    def setting(self, path: str) -> dict[str, Any]:
        """Return the fields of a setting. The result is empty if the release lacks the setting."""
        try:
            return self._request("GET", path)
        except AdminApiError as error:
            if error.code != "NoSuchPath":
                raise
            return {}

    def change_setting(self, path: str, fields: Mapping[str, object]) -> None:
        """Change the given fields of a setting, and keep the others. None removes a field."""
        self._request("PUT", path, fields)

    def placement(self, bucket: str) -> dict[str, Any]:
        """Return a bucket's `home_region`, `consistency` and `reads`."""
        return self._request("GET", f"/_geo/buckets/{quote(bucket, safe='')}", base="")

    def change_placement(self, bucket: str, fields: Mapping[str, object]) -> None:
        """Change the given fields of `placement`. Other regions may apply them later."""
        self._request("PUT", f"/_geo/buckets/{quote(bucket, safe='')}", fields, base="")

    def find_service_key(self, access_key_id: str) -> dict[str, Any] | None:
        """Return the description of a service key, or None if there is no such key."""
        try:
            return self._request("GET", f"/service-keys/{quote(access_key_id, safe='')}")
        except AdminApiError as error:
            if error.status == httpx.codes.NOT_FOUND:
                return None
            raise

    def put_service_key(self, access_key_id: str, fields: Mapping[str, object]) -> None:
        """Create a service key of the requester, or update the key if it exists."""
        if self.find_service_key(access_key_id) is None:
            self._request("POST", "/service-keys", {"access_key_id": access_key_id, **fields})
        else:
            self._request("PATCH", f"/service-keys/{quote(access_key_id, safe='')}", fields)

    def delete_service_key(self, access_key_id: str) -> None:
        """Delete a service key if it exists."""
        if self.find_service_key(access_key_id) is not None:
            self._request("DELETE", f"/service-keys/{quote(access_key_id, safe='')}")

    def first_users(self) -> dict[str, UserRecord]:
        """Return the first page of the users with separate accounts, by name."""
        page = self._request("GET", f"/users?limit={_USERS_PER_PAGE}")
        return {user["name"]: _parse_user(user) for user in page["users"]}

    def find_user(self, name: str) -> UserRecord | None:
        """Return the user with this name, or None if there is no such user."""
        try:
            return _parse_user(self._request("GET", f"/users/{quote(name, safe='')}"))
        except AdminApiError as error:
            if error.status == httpx.codes.NOT_FOUND:
                return None
            raise

    def create_user(self, name: str, *, display_name: str | None, email: str | None) -> UserRecord:
        """Create a user without an access key."""
        body: dict[str, object] = {"name": name, "create_access_key": False}
        body |= _without_none(display_name=display_name, email=email)
        return _parse_user(self._request("POST", "/users", body))

    def update_user(self, name: str, *, display_name: str | None, email: str | None) -> UserRecord:
        """Update a user's details. Fields that are None stay unchanged."""
        body = _without_none(display_name=display_name, email=email)
        return _parse_user(self._request("PATCH", f"/users/{quote(name, safe='')}", body))

    def delete_user(self, name: str) -> None:
        """Delete a user and its access keys, if the user exists."""
        try:
            self._request("DELETE", f"/users/{quote(name, safe='')}")
        except AdminApiError as error:
            if error.status != httpx.codes.NOT_FOUND:
                raise

    def create_access_key(self, user: str, key: AccessKeyPair) -> None:
        """Add the given access key to a user."""
        body = {
            "access_key_id": key.access_key_id,
            "secret_access_key": key.secret_access_key,
        }
        self._request("POST", f"/users/{quote(user, safe='')}/access-keys", body)

    def delete_access_key(self, user: str, access_key_id: str) -> None:
        """Delete an access key if it exists."""
        path = f"/users/{quote(user, safe='')}/access-keys/{quote(access_key_id, safe='')}"
        try:
            self._request("DELETE", path)
        except AdminApiError as error:
            if error.status != httpx.codes.NOT_FOUND:
                raise

    def _request(
        self,
        method: str,
        path: str,
        body: Mapping[str, object] | None = None,
        *,
        base: str = "/_admin/v1",
        timeout_s: float = _TIMEOUT_S,
    ) -> dict[str, Any]:
        request = self._signed(method, f"{self._connection.endpoint}{base}{path}", body)
        try:
            with httpx.Client(
                timeout=httpx.Timeout(_TIMEOUT_S, read=timeout_s),
                trust_env=False,
                proxy=self._connection.proxy,
                verify=ssl_context_for(self._connection.authority),
                transport=self._transport,
            ) as client:
                response = client.request(
                    method, request.url, content=request.body, headers=request.headers
                )
        except httpx.HTTPError as error:
            raise ServerUnreachable(
                f"the region at {self._connection.endpoint} is not responding: {error}"
            ) from error
        if response.is_success:
            return dict(response.json()) if response.content else {}
        raise _api_error(response)

    def _signed(self, method: str, url: str, body: Mapping[str, object] | None) -> SimpleNamespace:
        """Sign without botocore, whose import costs more than all requests of a command."""
        connection = self._connection
        request = SimpleNamespace(
            method=method,
            url=str(httpx.URL(url)),
            body=b"" if body is None else json.dumps(body).encode(),
            headers={} if body is None else {"content-type": "application/json"},
        )
        keys = SimpleNamespace(
            access_key=connection.access_key_id,
            secret_key=connection.secret_access_key,
            token=connection.session_token,
        )
        prepare(request, Signer(keys, connection.s3_region, datetime.now(UTC), flaw=""), in_header)
        return request


def belongs_to_root(bucket: Mapping[str, Any]) -> bool:
    """Whether the root account owns a bucket from `AdminClient.buckets`."""
    return bucket.get("owner") == "root"


def parse_geo_status(body: Mapping[str, Any]) -> GeoStatus:
    """Parse a replication status response.

    Raises:
        AdminApiError: The response has an unexpected format.
    """
    try:
        return GeoStatus(
            region=str(body["region"]),
            is_joined=bool(body["is_joined"]),
            conflict_count=int(body["conflict_count"]),
            peers=tuple(_parse_peer_region(other) for other in body["regions"]),
            catch_up=_parse_catch_up(body.get("serving")),
        )
    except (KeyError, TypeError, ValueError) as error:
        raise AdminApiError(httpx.codes.OK, "UnexpectedAnswer", str(body)[:200]) from error


def _parse_catch_up(serving: Mapping[str, Any] | None) -> CatchUpStatus | None:
    if serving is None or serving["state"] != "catching-up":
        return None
    waits = tuple(map(str, serving["waits"]))
    counts = int(serving["version_count"]), int(serving["size_bytes"])
    return CatchUpStatus(str(serving["reason"]), waits, *counts)


def parse_comparison(body: Mapping[str, Any]) -> dict[str, PeerComparison]:
    """Parse the results of a region comparison that was to include the stored data.

    Raises:
        AdminApiError: The response has an unexpected format.
    """
    try:
        return {
            str(peer["name"]): PeerComparison(str(peer["result"]), str(peer.get("reason") or ""))
            for peer in body["regions"]
        }
    except (KeyError, TypeError) as error:
        raise AdminApiError(httpx.codes.OK, "UnexpectedAnswer", str(body)[:200]) from error


def _parse_data_checks(body: Mapping[str, Any]) -> tuple[DataCheck, ...]:
    return tuple(
        DataCheck(each["name"], each["checked_bytes"], each["total_bytes"], each["lost"])
        for each in body.get("data", ())
    )


def _without_none(**values: str | None) -> dict[str, object]:
    return {key: value for key, value in values.items() if value is not None}


def _parse_peer_region(body: Mapping[str, Any]) -> PeerRegionStatus:
    return PeerRegionStatus(
        name=str(body["name"]),
        state=str(body["state"]),
        reason=str(body.get("reason") or ""),
        lag_s=float(body["lag_s"]),
        waiting_records=int(body["waiting_records"]),
        waiting_bytes=int(body["waiting_bytes"]),
    )


def _parse_user(body: Mapping[str, Any]) -> UserRecord:
    return UserRecord(
        name=str(body["name"]),
        canonical_id=str(body["canonical_id"]),
        display_name=str(body.get("display_name") or ""),
        email=body.get("email"),
        source=str(body.get("source", "api")),
        access_key_ids=tuple(str(key["access_key_id"]) for key in body.get("access_keys", [])),
    )


def _api_error(response: httpx.Response) -> AdminApiError:
    try:
        error = response.json()["error"]
        return AdminApiError(response.status_code, str(error["code"]), str(error["message"]))
    except ValueError, KeyError, TypeError:
        return AdminApiError(response.status_code, "UnexpectedAnswer", response.text[:200])
