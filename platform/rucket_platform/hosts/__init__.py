"""Deployment to other machines through SSH.

```
nodes, load_balancer, monitoring, checks ──> connection (OpenSSH) ──> agent/, sent on standard input
```
"""
