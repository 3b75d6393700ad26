"""The server's processes: supervisor, node, gateway and maintenance."""
