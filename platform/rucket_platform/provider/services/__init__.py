"""The resource types for the load balancer and for monitoring."""
