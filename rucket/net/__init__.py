"""Network adapters: the HTTP server, and clients for nodes, regions and external services."""
