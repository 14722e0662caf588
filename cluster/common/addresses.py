"""Formats network addresses."""


def format_address(address: tuple[str, int]) -> str:
    """Format a host and a port as ``host:port``, with an IPv6 host in brackets."""
    host, port = address
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"
