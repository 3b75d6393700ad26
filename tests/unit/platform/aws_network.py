"""Computes which TCP connections the declared routes and security groups allow.

The model follows the Amazon VPC documentation:

- A route table selects the longest matching prefix, and has an implicit route for its own VPC.
- A peering connection carries traffic once it is accepted, only between its two VPCs, and only if
  both directions have a route.
- An internet gateway translates between an interface's private address and its Elastic IP.
- Security groups deny by default and are stateful. A reference to a group matches only the private
  addresses of that group's members, and not across AWS regions.
"""

from dataclasses import dataclass
from ipaddress import ip_address, ip_network

HEALTH_CHECKER_ADDRESS = "203.0.113.53"
"""Stands for the addresses in Route 53's managed prefix list."""


@dataclass(frozen=True)
class Interface:
    """A network interface. One without a subnet stands for a machine on the internet."""

    public: str | None
    private: str | None = None
    subnet: str | None = None
    groups: tuple[str, ...] = ()


class AwsNetwork:
    """The network in a report of `engineless_aws`."""

    def __init__(self, report):
        self._by_id = {
            title.replace(" ", "-", 1): report["given"][title] for title in report["types"]
        }
        self._ignored = report["ignored"]
        self.hosts = {
            name: Interface(
                report["outputs"][f"Eip {name}"]["public_ip"],
                report["outputs"][f"NetworkInterface {name}"]["private_ip"],
                interface["subnet_id"],
                tuple(interface["security_groups"]),
            )
            for name, interface in self._named("NetworkInterface").items()
        }
        self.balancers = {
            name: Interface(
                f"192.0.2.{number}",
                str(ip_network(self._by_id[one["subnets"][0]]["cidr_block"])[200]),
                one["subnets"][0],
                tuple(one["security_groups"]),
            )
            for number, (name, one) in enumerate(self._named("LoadBalancer").items(), 200)
        }

    def connects(self, source, address, port):
        """Whether a connection from the interface `source` to an address succeeds."""
        known = (*self.hosts.values(), *self.balancers.values())
        target = next((x for x in known if address in (x.public, x.private)), Interface(address))
        is_private = address == target.private
        origin = source.private if is_private else source.public
        if is_private:
            is_routed = source.subnet is not None and self._has_private_path(source, target)
        else:
            is_routed = all(
                end.subnet is None or self._next_hop(end, other).startswith("InternetGateway-")
                for end, other in ((source, address), (target, origin))
            )
        shares_vpc = is_routed and is_private and self._vpc(source) == self._vpc(target)
        return (
            is_routed
            and self._allows(source, "Egress", port, address, target.groups if shares_vpc else ())
            and self._allows(target, "Ingress", port, origin, source.groups if shares_vpc else ())
        )

    def open_ports(self, source, address):
        """Return all ports at an address to which `source` can connect."""
        rules = [one for one in self._by_id.values() if "from_port" in one]
        ports = {x for one in rules for x in range(int(one["from_port"]), int(one["to_port"]) + 1)}
        return {port for port in ports if self.connects(source, address, port)}

    def _named(self, kind):
        prefix = f"{kind}-"
        return {
            key.removeprefix(prefix): x for key, x in self._by_id.items() if key.startswith(prefix)
        }

    def _vpc(self, interface):
        return self._by_id[interface.subnet]["vpc_id"]

    def _has_private_path(self, source, target):
        hops = {self._next_hop(source, target.private), self._next_hop(target, source.private)}
        if self._vpc(source) == self._vpc(target):
            return hops == {"local"}
        accepted = {
            one["vpc_peering_connection_id"]
            for one in self._named("VpcPeeringConnectionAccepter").values()
            if one["auto_accept"]
        }
        return all(
            hop in accepted
            and {self._by_id[hop]["vpc_id"], self._by_id[hop]["peer_vpc_id"]}
            == {self._vpc(source), self._vpc(target)}
            for hop in hops
        )

    def _next_hop(self, interface, address):
        (table,) = (
            one["route_table_id"]
            for one in self._named("RouteTableAssociation").values()
            if one["subnet_id"] == interface.subnet
        )
        routes = {self._by_id[self._vpc(interface)]["cidr_block"]: "local"}
        routes |= {one["cidr_block"]: one["gateway_id"] for one in self._by_id[table]["routes"]}
        # Otherwise, the next `up` would delete all routes that the table does not list inline.
        if "routes" in self._ignored[table.replace("-", " ", 1)]:
            routes |= {
                one["destination_cidr_block"]: one["vpc_peering_connection_id"]
                for one in self._named("Route").values()
                if one["route_table_id"] == table
            }
        matches = [block for block in routes if ip_address(address) in ip_network(block)]
        return routes[max(matches, key=lambda block: ip_network(block).prefixlen)]

    def _allows(self, interface, direction, port, peer_address, peer_groups):
        return interface.subnet is None or any(
            rule["security_group_id"] in interface.groups
            and rule["ip_protocol"] == "tcp"
            and rule["from_port"] <= port <= rule["to_port"]
            and (
                ip_address(peer_address) in ip_network(rule["cidr_ipv4"])
                if "cidr_ipv4" in rule
                else peer_address == HEALTH_CHECKER_ADDRESS
                if "prefix_list_id" in rule
                else rule["referenced_security_group_id"] in peer_groups
            )
            for rule in self._named(f"SecurityGroup{direction}Rule").values()
        )
