"""The Pulumi provider plugin, its resource types and the checks that prevent data loss."""
