"""The regression gates for the CPU time and the system calls of a request."""
