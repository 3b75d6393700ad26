"""Per-request telemetry in a gateway process: access logs, metrics and traces."""
