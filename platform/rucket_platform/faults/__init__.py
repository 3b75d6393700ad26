"""What can go wrong around a server, done on purpose and undone.

```
toxiproxy     the network between clients and a server
processes     a server's processes: killed, stopped, one by one or all
disks         a disk that is full, and a small one to fill
loop_disks    a disk in a file that is slow, or fails
write_limits  how many writes a second processes may have
hosts         the hosts of a deployed stack, by SSH
pods          its pods, by kubectl; pod_agent is what runs in them
```
"""
