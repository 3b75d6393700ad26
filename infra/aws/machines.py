"""Creates an EC2 instance for each host, with disks and IP addresses that outlive the instance."""

from __future__ import annotations

import hashlib
import json
import re
from dataclasses import dataclass
from typing import TYPE_CHECKING, Any

import pulumi
import pulumi_aws as aws
import pulumi_tls as tls
from sites import zone_of

from rucket_platform.components.host_address import HostAddress
from rucket_platform.errors import TopologyError
from rucket_platform.topology import DataRemoval

if TYPE_CHECKING:
    from collections.abc import Mapping

    from instance_types import InstanceType
    from network import Network
    from settings import AwsSettings

    from rucket_platform.topology import Host, Node, Topology

DEVICES_TAG = "rucket:devices"
"""The tag that identifies the mount points of an instance with several disks."""

_DEBIAN_OWNER_ID = "136693071363"
_MOUNT_POINT = re.compile(r"(/[A-Za-z0-9_.-]+)+")
_USER_ID = "900"
# Only cloud-init needs the instance metadata service, so Rucket is denied access to it.
_NO_METADATA = "[Service]\nIPAddressDeny=169.254.169.254 fd00:ec2::254\n"


@dataclass(frozen=True, slots=True)
class Disk:
    """The EBS volume of a device. `name` is the name of its resources."""

    name: str
    mount_point: str
    volume: aws.ebs.Volume


@dataclass(frozen=True, slots=True)
class Machine:
    """The resources of a host that outlive its instance, and the plan for that instance."""

    host: Host
    network: Network
    instance_type: str
    architecture: str
    key: aws.kms.Key
    disks: tuple[Disk, ...]
    interface: aws.ec2.NetworkInterface
    public: aws.ec2.Eip
    host_key: tls.PrivateKey

    @property
    def address(self) -> HostAddress:
        """The host's addresses and SSH key, which do not wait for the instance."""
        public_key = self.host_key.public_key_openssh.apply(str.strip)
        return HostAddress(self.public.public_ip, self.interface.private_ip, public_key)

    @property
    def devices_tag(self) -> str | None:
        """The value of `DEVICES_TAG`. It is a checksum, because a tag's length is limited."""
        if len(self.disks) == 1:
            return None
        mount_points = " ".join(disk.mount_point for disk in self.disks)
        return hashlib.sha256(mount_points.encode()).hexdigest()[:16]


def prepare_machine(
    node: Node,
    topology: Topology,
    network: Network,
    settings: AwsSettings,
    key: aws.kms.Key,
    *,
    instance_type: InstanceType,
) -> Machine:
    """Create the disks, the addresses and the SSH key of a node's host.

    Raises:
        TopologyError: A device of the node is not a valid mount point.
    """
    host = topology.host_of(node)
    zone, region = zone_of(host), network.site.region_override
    disks: list[Disk] = []
    for device in node.devices:
        if not _MOUNT_POINT.fullmatch(device.path):
            raise TopologyError(
                f"hosts.{host.name}",
                f"the node's device {device.path!r} is not a valid mount point. Use an absolute "
                "path such as /mnt/rucket.",
            )
        # A position in the name would move a volume to another path when the list changes.
        name = f"{host.name}{device.path}" if disks else host.name
        volume = aws.ebs.Volume(
            name,
            region=region,
            availability_zone=zone,
            size=settings.disk_gib,
            type="gp3",
            encrypted=True,
            kms_key_id=key.arn,
            tags={"Name": name},
            opts=pulumi.ResourceOptions(protect=topology.data is DataRemoval.KEEP),
        )
        disks.append(Disk(name, device.path, volume))
    # The interface and the Elastic IP are permanent, so a replacement instance keeps its addresses.
    interface = aws.ec2.NetworkInterface(
        host.name,
        region=region,
        subnet_id=network.subnets[zone].id,
        security_groups=[network.nodes.id],
    )
    public = aws.ec2.Eip(
        host.name,
        region=region,
        domain="vpc",
        network_interface=interface.id,
        opts=pulumi.ResourceOptions(depends_on=network.routes),
    )
    return Machine(
        host=host,
        network=network,
        instance_type=instance_type.name,
        architecture=instance_type.architecture,
        key=key,
        disks=tuple(disks),
        interface=interface,
        public=public,
        host_key=tls.PrivateKey(host.name, algorithm="ED25519"),
    )


def create_instance(
    machine: Machine, settings: AwsSettings, turn: pulumi.Output[Any]
) -> aws.ec2.Instance:
    """Create or update a host's instance once the output `turn` has resolved."""
    mount_points = [disk.mount_point for disk in machine.disks]
    devices_tag = {} if machine.devices_tag is None else {DEVICES_TAG: machine.devices_tag}
    return aws.ec2.Instance(
        machine.host.name,
        region=machine.network.site.region_override,
        ami=_image(machine),
        instance_type=machine.instance_type,
        primary_network_interface={"network_interface_id": machine.interface.id},
        root_block_device={"encrypted": True, "kms_key_id": machine.key.arn, "volume_type": "gp3"},
        metadata_options={"http_tokens": "required", "http_put_response_hop_limit": 1},
        user_data=pulumi.Output.all(
            volume_ids=[disk.volume.id for disk in machine.disks],
            private=machine.host_key.private_key_openssh,
            public=machine.host_key.public_key_openssh,
        ).apply(
            lambda values: user_data(
                volume_ids=dict(zip(mount_points, values["volume_ids"], strict=True)),
                private=values["private"],
                public=values["public"],
                ssh_public_key=settings.ssh_public_key,
            )
        ),
        tags={"Name": machine.host.name, **devices_tag},
        opts=pulumi.ResourceOptions(
            # A newer image or changed user data must not stop a running node.
            ignore_changes=["ami", "userData"],
            delete_before_replace=True,
            # EC2 refuses to associate an address while the interface's instance is pending.
            # No input depends on `turn`, so replacing one instance cannot replace another.
            depends_on=[machine.public, turn.apply(lambda _: machine.public)],
        ),
    )


def attach_disks(machine: Machine, instance: aws.ec2.Instance) -> list[aws.ec2.VolumeAttachment]:
    """Attach a host's data volumes to its instance."""
    return [
        aws.ec2.VolumeAttachment(
            disk.name,
            region=machine.network.site.region_override,
            device_name=f"/dev/sd{chr(ord('f') + position)}",
            instance_id=instance.id,
            volume_id=disk.volume.id,
            stop_instance_before_detaching=True,
        )
        for position, disk in enumerate(machine.disks)
    ]


def _image(machine: Machine) -> str:
    """Return the latest Debian 12 AMI for the machine's AWS region and architecture.

    The stock image already includes every package that a host needs.
    """
    image = aws.ec2.get_ami(
        region=machine.network.site.region_override,
        most_recent=True,
        owners=[_DEBIAN_OWNER_ID],
        filters=[
            {"name": "name", "values": ["debian-12-amd64-*", "debian-12-arm64-*"]},
            {"name": "architecture", "values": [machine.architecture]},
        ],
    )
    return str(image.id)


def user_data(
    *, volume_ids: Mapping[str, str], private: str, public: str, ssh_public_key: str
) -> str:
    """Return the cloud-init configuration, which mounts the disks before SSH logins are possible.

    Nothing is downloaded at boot. An empty disk is formatted, and the file system grows with the
    volume.

    Args:
        volume_ids: The ID of the volume for each mount point.
    """
    options = "noatime,nofail,x-systemd.makefs,x-systemd.growfs,x-systemd.device-timeout=10min"
    mount = ""
    for mount_point, volume_id in volume_ids.items():
        device = f"/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_{volume_id.replace('-', '')}"
        mount += (
            f"grep -q ' {mount_point} ' /etc/fstab || "
            f"echo '{device} {mount_point} ext4 {options} 0 2' >> /etc/fstab\n"
        )
    mount += f"systemctl daemon-reload\nsystemctl start {' '.join(volume_ids)}\n"
    user = {
        "name": "rucket",
        # A fixed UID keeps file ownership valid when the disk moves to another instance.
        "uid": _USER_ID,
        "system": True,
        "homedir": "/var/lib/rucket",
        "no_create_home": True,
        "shell": "/usr/sbin/nologin",
    }
    config = {
        "bootcmd": [["sh", "-ec", mount]],
        "users": ["default", user],
        "ssh_authorized_keys": [ssh_public_key],
        "ssh_deletekeys": True,
        "ssh_keys": {"ed25519_private": private, "ed25519_public": public.strip()},
        "write_files": [
            {
                "path": "/etc/systemd/system/rucket.service.d/metadata.conf",
                "content": _NO_METADATA,
            }
        ],
    }
    return f"#cloud-config\n{json.dumps(config, indent=1)}\n"
