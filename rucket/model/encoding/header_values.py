"""The characters that an HTTP header can carry."""


def is_header_value(value: str) -> bool:
    """Whether `value` contains no control characters other than tab."""
    return all(character >= " " or character == "\t" for character in value) and "\x7f" not in value
