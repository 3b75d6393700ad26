"""The interfaces (ports) through which the core logic uses disks, networks, clocks and threads."""
