"""The jobs that deliver notifications, audit records and access logs."""
