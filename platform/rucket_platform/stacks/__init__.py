"""The commands that deploy and operate a stack, and the Pulumi program that they run."""
