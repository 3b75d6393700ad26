"""The commands of the pages on deployment, and those that tests type.

`python -m tests.support.manual_commands` lists the commands that no test types.
"""

import ast
import re
from collections.abc import Iterator
from typing import Final

from tests.support.markdown_text import BLOCK, prose
from tests.support.paths import REPOSITORY
from tests.support.transcripts import steps_of

_TESTS: Final = REPOSITORY / "tests"
_PAGES: Final = [
    *sorted((REPOSITORY / "docs" / "guides").glob("deploy*.md")),
    REPOSITORY / "docs" / "reference" / "stacks.md",
]
_COMMAND: Final = re.compile(
    r"(?:[A-Z_]+=\S+ )*"
    r"(?:apt|aws|docker|eval|helm|journalctl|kubectl|make|podman|pulumi|python|rucket|rucketctl|ssh|sudo"
    r"|systemctl) .*"
)

EXEMPT: Final = {
    # The internet
    "docker pull python:3.15-slim": "takes a registry",
    "apt install prometheus": "takes a mirror of Debian",
    "rucketctl tools --yaml": "needs a download; test_yaml_program.py calls the same installer",
    # AWS
    "pip install -r requirements.txt": "installs the SDK for AWS, which is large",
    "pulumi plugin install": "downloads the provider for AWS",
    "rucketctl up --stack aws": "takes an account of AWS; the program is tested on Pulumi's mocks",
    "rucketctl status --stack aws": "takes an account of AWS",
    "rucketctl down --stack aws": "takes an account of AWS",
    "sudo resize2fs $(findmnt -no SOURCE /mnt/rucket)": "takes a volume of AWS",
}
"""Commands that no test can type, each with the reason."""


def shown() -> list[tuple[str, str]]:
    """Pages and their commands: the lines of blocks, and what begins with a program in the text."""
    found = []
    for page in _PAGES:
        text = page.read_text()
        blocks = "".join(block for _, language, block in BLOCK.findall(text) if language == "sh")
        lines = [line.split(" # ")[0] for line in blocks.replace("\\\n", " ").splitlines()]
        lines += [step.command for step in steps_of(text)]
        spans = filter(_COMMAND.fullmatch, re.findall(r"`([^`]+)`", prose(text).replace("\n", " ")))
        found += [(page.name, " ".join(command.split())) for command in (*lines, *spans)]
    return list(dict.fromkeys(found))


def untyped() -> list[tuple[str, str]]:
    """Those of `shown` that are neither exempt nor typed.

    A page may leave out arguments, as in `kubectl drain`: its words count, in their order.
    """
    typed = [form.split() for command in _typed() for form in (command, _as_rucketctl(command))]
    return [
        (page, command)
        for page, command in shown()
        if command not in EXEMPT and not any(_is_among(command.split(), one) for one in typed)
    ]


def _as_rucketctl(command: str) -> str:
    """The form of a command for a user who has no checkout."""
    command = command.replace("infra/charts/rucket", '"$(rucketctl path chart)"')
    command = re.sub(r"\bmake (?:-s )?", "rucketctl ", command).replace('";', '" ;')
    command = command.replace(".venv/bin/rucketctl", "rucketctl").replace("S3_USER=", "USER=")
    return re.sub(r" (STACK|REGION|USER|TAG)=", lambda found: f" --{found[1].lower()} ", command)


def _is_among(words: list[str], typed: list[str]) -> bool:
    rest = iter(typed)
    return all(word in rest for word in words)


def _typed() -> Iterator[str]:
    for file in _TESTS.rglob("*.py"):
        source = file.read_text()
        for node in ast.walk(ast.parse(source)) if ".type(" in source else ():
            match node:
                case ast.Call(ast.Attribute(attr="type"), [ast.Constant(str(command)), *_]):
                    yield command
                case ast.Call(ast.Attribute(attr="type"), [ast.JoinedStr(parts), *_]):
                    yield "".join(
                        str(part.value) if isinstance(part, ast.Constant) else "…" for part in parts
                    )


if __name__ == "__main__":
    for page_name, text in untyped():
        print(f"{page_name}: {text}")
