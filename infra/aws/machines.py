"""Creates an EC2 instance for each host, with a disk and IP addresses that outlive the instance."""

from __future__ import annotations

import json
import re
from typing import TYPE_CHECKING

import pulumi
import pulumi_aws as aws
import pulumi_tls as tls

from rucket_platform.components.host_address import HostAddress
from rucket_platform.errors import TopologyError

if TYPE_CHECKING:
    from network import Network
    from settings import AwsSettings

    from rucket_platform.topology import Host

_DEBIAN_OWNER_ID = "136693071363"
_MOUNT_POINT = re.compile(r"(/[A-Za-z0-9_.-]+)+")
_USER_ID = "900"
# Only cloud-init needs the instance metadata service, so Rucket is denied access to it.
_NO_METADATA = "[Service]\nIPAddressDeny=169.254.169.254 fd00:ec2::254\n"


def zone_of(host: Host) -> str:
    """Return the availability zone of a host.

    Raises:
        TopologyError: The host's location does not name an availability zone.
    """
    labels = dict(part.split("=") for part in (host.location or "").split(",") if part)
    zone = labels.get("zone", "")
    if not re.fullmatch(r"[a-z0-9-]+[a-z]", zone):
        raise TopologyError(
            f"hosts.{host.name}.location",
            "the location must include an AWS availability zone, such as zone=eu-central-1a",
        )
    return zone


def create_machine(
    host: Host,
    mount_point: str,
    network: Network,
    settings: AwsSettings,
    key: aws.kms.Key,
    *,
    keep_disk: bool,
) -> tuple[aws.ec2.Instance, HostAddress]:
    """Create a host's instance.

    Pulumi makes the returned address available only after the disk has been attached.

    Raises:
        TopologyError: `mount_point` is not a valid mount point.
    """
    if not _MOUNT_POINT.fullmatch(mount_point):
        raise TopologyError(
            f"hosts.{host.name}",
            f"the node's device {mount_point!r} is not a valid mount point. Use an absolute path "
            "such as /mnt/rucket.",
        )
    zone = zone_of(host)
    disk = aws.ebs.Volume(
        host.name,
        availability_zone=zone,
        size=settings.disk_gib,
        type="gp3",
        encrypted=True,
        kms_key_id=key.arn,
        tags={"Name": host.name},
        opts=pulumi.ResourceOptions(protect=keep_disk),
    )
    # The interface and the Elastic IP are permanent, so a replacement instance keeps its addresses.
    interface = aws.ec2.NetworkInterface(
        host.name, subnet_id=network.subnets[zone].id, security_groups=[network.nodes.id]
    )
    public = aws.ec2.Eip(
        host.name,
        domain="vpc",
        network_interface=interface.id,
        opts=pulumi.ResourceOptions(depends_on=network.routes),
    )
    host_key = tls.PrivateKey(host.name, algorithm="ED25519")
    instance_type = settings.instance_types.get(host.name, settings.instance_type)
    instance = aws.ec2.Instance(
        host.name,
        ami=_image(instance_type),
        instance_type=instance_type,
        primary_network_interface={"network_interface_id": interface.id},
        root_block_device={"encrypted": True, "kms_key_id": key.arn, "volume_type": "gp3"},
        metadata_options={"http_tokens": "required", "http_put_response_hop_limit": 1},
        user_data=pulumi.Output.all(
            volume_id=disk.id,
            private=host_key.private_key_openssh,
            public=host_key.public_key_openssh,
        ).apply(
            lambda values: user_data(
                mount_point=mount_point, ssh_public_key=settings.ssh_public_key, **values
            )
        ),
        tags={"Name": host.name},
        opts=pulumi.ResourceOptions(
            # A newer image or changed user data must not stop a running node.
            ignore_changes=["ami", "userData"],
            delete_before_replace=True,
            # EC2 refuses to associate an address while the interface's instance is pending.
            depends_on=[public],
        ),
    )
    attachment = aws.ec2.VolumeAttachment(
        host.name,
        device_name="/dev/sdf",
        instance_id=instance.id,
        volume_id=disk.id,
        stop_instance_before_detaching=True,
    )
    address = pulumi.Output.all(public.public_ip, attachment.id).apply(
        lambda values: str(values[0])
    )
    return instance, HostAddress(
        address, interface.private_ip, host_key.public_key_openssh.apply(str.strip)
    )


def _image(instance_type: str) -> str:
    """Return the latest Debian 12 AMI for the instance type.

    The stock image already includes every package that a host needs.
    """
    architectures = aws.ec2.get_instance_type(instance_type=instance_type).supported_architectures
    architecture = "arm64" if "arm64" in architectures else "x86_64"
    image = aws.ec2.get_ami(
        most_recent=True,
        owners=[_DEBIAN_OWNER_ID],
        filters=[
            {"name": "name", "values": ["debian-12-amd64-*", "debian-12-arm64-*"]},
            {"name": "architecture", "values": [architecture]},
        ],
    )
    return str(image.id)


def user_data(
    *, volume_id: str, private: str, public: str, mount_point: str, ssh_public_key: str
) -> str:
    """Return the cloud-init configuration, which mounts the disk before SSH logins are possible.

    Nothing is downloaded at boot. An empty disk is formatted, and the file system grows with the
    volume.
    """
    device = f"/dev/disk/by-id/nvme-Amazon_Elastic_Block_Store_{volume_id.replace('-', '')}"
    options = "noatime,nofail,x-systemd.makefs,x-systemd.growfs,x-systemd.device-timeout=10min"
    mount = (
        f"grep -q ' {mount_point} ' /etc/fstab || "
        f"echo '{device} {mount_point} ext4 {options} 0 2' >> /etc/fstab\n"
        f"systemctl daemon-reload\n"
        f"systemctl start {mount_point}\n"
    )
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
