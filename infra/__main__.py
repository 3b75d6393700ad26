"""Deploys the topology in the stack file, `Pulumi.<stack>.yaml`."""

from rucket_platform.stacks.program import deploy_stack_file

deploy_stack_file()
