"""Deployment to other machines through SSH.

```
nodes, front, monitoring, checks ──> connection (OpenSSH) ──> agent/, sent on standard input
```
"""
