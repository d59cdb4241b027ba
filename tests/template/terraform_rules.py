"""What Terraform's provider for AWS needs of the template. It parses it before each plan."""

from collections.abc import Iterator


def faults(source: str) -> Iterator[str]:
    """Inside braces, its parser (goccy/go-yaml 1.19) may take any bare colon for a key's end."""
    import yaml

    depth = 0
    for token in yaml.scan(source):
        if isinstance(token, yaml.FlowMappingStartToken):
            depth += 1
        elif isinstance(token, yaml.FlowMappingEndToken):
            depth -= 1
        elif depth and isinstance(token, yaml.ScalarToken) and token.plain and ":" in token.value:
            line = token.start_mark.line + 1
            yield f"line {line}: put {token.value} in quotes, or Terraform cannot read the stack"
