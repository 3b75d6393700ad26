"""Two replicating regions of three hosts each."""

from rucket_platform import Host, Node, Region, Stack, Tls, deploy

hosts, regions = [], []
for region in ("eu", "us"):
    names = [f"{region}-{number}" for number in (1, 2, 3)]
    hosts += [Host(name=name, address=f"{name}.example.com") for name in names]
    regions.append(Region(name=region, nodes=[Node(name=name, host=name) for name in names]))

deploy(Stack(substrate="hosts", hosts=hosts, regions=regions, replicate=True, tls=Tls()))
