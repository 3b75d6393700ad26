"""Starts Docker on a test host."""

import shlex

from tests.hosts.deployment import Deployment

# As the machines' podman has them: containers without cgroups and keyrings, and with no capability
# that the machine lacks. Docker 20.10 asks for all that it knows.
_DOCKER_RUNTIME = """#!/bin/sh
have=$(setpriv --dump | sed -n 's/^Capability bounding set: //p')
fewer='map(select(.[4:] | ascii_downcase | IN($have | split(",")[])))'
for word; do
  shift
  set -- "$@" "$word"
  if [ "$word" = create ]; then
    set -- "$@" --no-new-keyring
    config=$(jq --arg have "$have" ".process.capabilities[] |= $fewer" config.json) || exit
    printf %s "$config" > config.json
  fi
done
exec crun-here "$@"
"""
_DOCKER_UNIT = """[Service]
Type=notify
ExecStart=dockerd --data-root=/var/lib/containers/docker --bridge=none --iptables=false \\
  --ip6tables=false --exec-opt=native.cgroupdriver=cgroupfs \\
  --add-runtime=here=/usr/local/bin/crun-for-docker --default-runtime=here
[Install]
WantedBy=multi-user.target
"""


def start_docker(deployment: Deployment, address: str) -> None:
    runtime, unit = "/usr/local/bin/crun-for-docker", "/etc/systemd/system/docker.service"
    for path, text in ((runtime, _DOCKER_RUNTIME), (unit, _DOCKER_UNIT)):
        deployment.machines.run(address, f"printf %s {shlex.quote(text)} > {path}")
    deployment.machines.run(address, f"chmod +x {runtime}; systemctl enable --now docker")
