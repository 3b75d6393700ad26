"""Gives a project a program that sets a resource option."""

_PROGRAM = """
import pulumi
from rucket_platform.stacks.program import deploy_stack_file

def change(args):
    if args.type_ == "rucket:platform:{type}" and args.name.endswith("{name}"):
        options = pulumi.ResourceOptions.merge(args.opts, pulumi.ResourceOptions({option}))
        return pulumi.ResourceTransformationResult(args.props, options)

pulumi.runtime.register_stack_transformation(change)
deploy_stack_file()
"""


def set_option(project, option, type_name="Contents", name=""):
    text = _PROGRAM.format(type=type_name, name=name, option=option)
    (project.infra / "__main__.py").write_text(text)
