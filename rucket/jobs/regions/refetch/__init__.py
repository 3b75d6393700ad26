"""The jobs that find and refetch lost object data (`rucket.service.geo.refetch`)."""
