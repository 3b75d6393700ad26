"""One endpoint for all regions of a deployment: `python -m rucket_platform.front --help`.

```
arguments     what the command line says, checked
regions       which nodes are fit, and which one is next
watching      asks each node, again and again
relay         two connections that are one: bytes, their ends and their breaks go through
proxy_header  tells a node whose connection it gets
listener      takes clients, finds a node for each, and ends in order
```

All regions hold the same objects and take the same signatures, so any node will do. Nothing that is
said is read: TLS ends at the nodes, and every detail of the protocol is theirs.
"""
