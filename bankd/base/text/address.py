"""Parse, format and compare "host:port" addresses, for the configuration, clients and `bankctl`.

A host is one of these:
- a name as DNS and containers have it: "bank_n1", and also with a final dot, "bank-0.bank.default.svc.cluster.local."
- an IPv4 address
- an IPv6 address in brackets, with its zone if it needs one: "[fe80::1%eth0]"

Only the syntax is checked. No name is resolved.
"""

import re
from ipaddress import AddressValueError, IPv4Address, IPv6Address
from typing import Final

_LABEL: Final = r"[A-Za-z0-9_][A-Za-z0-9_-]{0,62}"  # one part of a name: 1 to 63 characters, no hyphen first
_NAME: Final = re.compile(rf"{_LABEL}(\.{_LABEL})*\.?")  # labels with dots between them, and an optional final dot
_NAME_CHARS_MAX: Final = 253  # RFC 1035; the size limits of gossip and handshake messages rely on it
_ZONE: Final = re.compile(r"[A-Za-z0-9._-]{1,15}")  # Linux gives an interface at most 15 characters
# A port without a host is refused, because a resolver would read 7401 as the IPv4 address 0.0.28.233. A number of more
# than ten digits is allowed as a host, because it may be the id of a container.
_PORT_ALONE: Final = re.compile(r":?[0-9]{1,10}")
# The host, and then an optional ":port". The host is either in brackets (`v6`), or has no colon or bracket (`name`).
_PARTS: Final = re.compile(r"(?:\[(?P<v6>[^\[\]]*)\]|(?P<name>[^:\[\]]+))(?::(?P<port>[0-9]{1,5}))?")


def split_address(text: str, default_port: int | None = None) -> tuple[str, int]:
    """Split an address into its host, without brackets, and its port.

    Raises:
      ValueError: `text` is no address, or has no port and there is no default.
    """
    if _PORT_ALONE.fullmatch(text):
        raise ValueError(f"{text!r} is not host:port: the host is missing (for this machine write 127.0.0.1:PORT)")
    parts = _PARTS.fullmatch(text)
    if parts is None or (parts["port"] is None and default_port is None):
        raise ValueError(f"{text!r} is not host:port (an IPv6 address needs brackets, as in [::1]:7401)")
    host = _ipv6(parts["v6"]) if parts["v6"] is not None else _name(parts["name"])
    if host is None:
        raise ValueError(f"{text!r} is not host:port: there can be no such host")
    port = int(parts["port"] or default_port or 0)
    if not 0 < port < 65536:
        raise ValueError(f"{text!r} has no port between 1 and 65535")
    return host, port


def host_name(text: str) -> str:
    """Return the canonical form of the host in "host" or "host:port": lower case, without a final dot.

    Raises:
      ValueError: `text` is neither.
    """
    return split_address(text, default_port=80)[0].lower().removesuffix(".")


def join_address(host: str, port: int) -> str:
    """Format an address as host:port, with brackets around an IPv6 host."""
    return f"[{host}]:{port}" if ":" in host else f"{host}:{port}"


def is_loopback(address: str) -> bool:
    """Whether only this machine reaches `address`."""
    ip = _listening_ip(split_address(address)[0])
    return ip is not None and ip.is_loopback


def is_unspecified(address: str) -> bool:
    """Whether `address` is a wildcard such as 0.0.0.0, which can be listened on but not dialled."""
    ip = _listening_ip(split_address(address)[0])
    return ip is not None and ip.is_unspecified


def overlap(one: str, other: str) -> bool:
    """Whether listening on both addresses would be a port conflict.

    "[::]" covers every interface, for IPv4 as well. Names other than localhost are compared without resolving them.
    """
    (host, port), (other_host, other_port) = split_address(one), split_address(other)
    if port != other_port:
        return False
    ips = _listening_ip(host), _listening_ip(other_host)
    if host == other_host or IPv6Address("::") in ips:
        return True
    return all(isinstance(ip, IPv4Address) for ip in ips) and (ips[0] == ips[1] or IPv4Address("0.0.0.0") in ips)


def _listening_ip(host: str) -> IPv4Address | IPv6Address | None:
    """Return the IP address of a numeric host or of localhost, and None for any other name."""
    try:
        if ":" in host:
            return IPv6Address(host)
        return IPv4Address("127.0.0.1" if host.lower().removesuffix(".") == "localhost" else host)
    except AddressValueError:
        return None


def _ipv6(text: str) -> str | None:
    """Return the text if it is a valid IPv6 address with an optional zone, and otherwise None."""
    address, percent, zone = text.partition("%")
    try:
        IPv6Address(address)
    except AddressValueError:
        return None
    return text if not percent or _ZONE.fullmatch(zone) else None


def _name(text: str) -> str | None:
    """Return a host name in IDNA form ("bücher.example" is "xn--bcher-kva.example"), or None if it is invalid."""
    try:
        name = text if text.isascii() else text.encode("idna").decode()
    except UnicodeError:
        return None
    return name if len(name) <= _NAME_CHARS_MAX and _NAME.fullmatch(name) else None
