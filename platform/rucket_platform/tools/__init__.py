"""Finds or installs pinned external tools: Pulumi, its Python language host, Helm and Toxiproxy."""
