"""Reversible fault injection for chaos tests.

toxiproxy     network faults between clients and a server
processes     kills or suspends a server's processes
disks         fills a disk, and mounts a small disk to fill
loop_disks    a loop device that can be throttled or made to fail
write_limits  limits the write IOPS of processes
hosts         faults on the hosts of a deployed stack, over SSH
guard         a process that injects faults into a deployed region, and always clears them
local_region  kills or partitions a region of local processes, with the TCP relays of `relay`
host_region   kills or partitions a region on hosts
pods          faults in the pods of a deployed stack, through kubectl and pod_agent
"""
