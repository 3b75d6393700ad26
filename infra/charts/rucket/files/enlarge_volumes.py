"""Runs before an upgrade that asks for larger volumes: a StatefulSet's claims can't be changed.

It enlarges the claims themselves, and removes the StatefulSet without its pods. The upgrade makes
it anew, with the new size, and it takes the pods over.
"""

from __future__ import annotations

import json
import os
import re
import ssl
import sys
import time
import urllib.error
import urllib.request
from pathlib import Path
from typing import Any

API = Path("/var/run/secrets/kubernetes.io/serviceaccount")


def main() -> int:
    """0 once it is done."""
    namespace, name, size = (os.environ[each] for each in ("NAMESPACE", "NAME", "SIZE"))
    claims = f"/api/v1/namespaces/{namespace}/persistentvolumeclaims"
    patch = {"spec": {"resources": {"requests": {"storage": size}}}}
    for found in call("GET", claims)["items"]:
        claim = found["metadata"]["name"]
        if re.fullmatch(rf"data-{name}-[0-9]+", claim):
            call("PATCH", f"{claims}/{claim}", patch)
            say(f"{claim} is to have {size}")
    sets = f"/apis/apps/v1/namespaces/{namespace}/statefulsets"
    call("DELETE", f"{sets}/{name}", {"propagationPolicy": "Orphan"})
    # Until Kubernetes has let its pods go it is still there, and would refuse the new size.
    say(f"waiting until StatefulSet {name} is gone")
    while call("GET", f"{sets}?fieldSelector=metadata.name%3D{name}")["items"]:
        time.sleep(1)
    say(f"StatefulSet {name} is made anew by the upgrade; its pods go on")
    return 0


def call(method: str, path: str, body: dict[str, Any] | None = None) -> Any:
    """What the API of Kubernetes answers. Ends this process with its message where it refuses."""
    request = urllib.request.Request(
        f"https://kubernetes.default.svc{path}",
        None if body is None else json.dumps(body).encode(),
        {
            "Authorization": f"Bearer {(API / 'token').read_text()}",
            "Content-Type": "application/merge-patch+json"
            if method == "PATCH"
            else "application/json",
        },
        method=method,
    )
    trust = ssl.create_default_context(cafile=API / "ca.crt")
    try:
        with urllib.request.urlopen(request, timeout=30, context=trust) as answer:
            return json.load(answer)
    except urllib.error.HTTPError as error:
        sys.exit(f"{path}: {json.load(error).get('message')}\nThe upgrade stops here.")


def say(text: str) -> None:
    """For the log of the job."""
    print(text, file=sys.stderr, flush=True)


if __name__ == "__main__":
    sys.exit(main())
