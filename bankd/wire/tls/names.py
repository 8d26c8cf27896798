"""Who a certificate belongs to: a node or a client of one cluster.

A certificate carries the name as a URI in subjectAltName: bankd://CLUSTER/node/ID or bankd://CLUSTER/client/NAME. Its
other names count only at the gateway, which is reached by host name. Nodes and clients compare nothing but this URI,
so an address may change.
"""

import re
from collections.abc import Iterable, Mapping
from enum import Enum, unique
from typing import Any, Final

import attrs

from bankd.errors import Code, Refusal

SCHEME: Final = "bankd://"
_NAME: Final = re.compile(rf"{SCHEME}([\w.-]+)/(node|client)/([\w.-]+)", re.ASCII)


@unique
class Holder(Enum):
    """What a certificate is for. The values are in the URI."""

    NODE = "node"
    CLIENT = "client"


@attrs.frozen
class CertificateName:
    """The identity in a certificate. `name` is the id of the node, or the name of the client."""

    cluster: str
    holder: Holder
    name: str

    def __str__(self) -> str:
        return f"{SCHEME}{self.cluster}/{self.holder.value}/{self.name}"


def find_name(uris: Iterable[str]) -> CertificateName | None:
    """Return the name among the URIs of a certificate.

    Return None if there is none, or more than one.
    """
    ours = [uri for uri in uris if uri.startswith(SCHEME)]
    found = _NAME.fullmatch(ours[0]) if len(ours) == 1 else None
    return None if found is None else CertificateName(found[1], Holder(found[2]), found[3])


def check_owner(owner: CertificateName | None, cluster: str, node_id: str) -> Refusal | None:
    """Return why a certificate does not match the Hello of a node, or None if it does."""
    if owner == CertificateName(cluster, Holder.NODE, node_id):
        return None
    whose = f"the one of {owner}" if owner else "none"
    return Refusal(
        Code.FAILED_PRECONDITION,
        "WRONG_CERTIFICATE",
        f"node {node_id!r} of cluster {cluster!r} needs a certificate for that name, and has {whose}",
    )


def name_in_certificate(certificate: Mapping[str, Any]) -> CertificateName | None:
    """Return the name in a verified certificate, given as `ssl.SSLObject.getpeercert` returns it."""
    return find_name(value for kind, value in certificate.get("subjectAltName", ()) if kind == "URI")
