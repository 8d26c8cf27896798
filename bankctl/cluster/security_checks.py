"""The checks of TLS and tokens for `cluster health` and `cluster status`. This module does no I/O.

An operator reads these checks before each hardening step: changing `tls.mode` from "accept" to "dial" to "require", and
then setting `auth.required`. Nothing is reported for a cluster on loopback without TLS.

A `Check` has a name, whether it passed, and a message. Only callers or certificates that a node cannot load fail a
check. The others at most warn.
"""

from collections.abc import Iterator, Sequence
from typing import Final

from bankd.base.cluster_view import Check, ClusterView
from bankd.status import AuthMode, SecurityStatus
from bankd.types import Reason

NodeSecurity = Sequence[tuple[str, SecurityStatus]]  # the id and security status of each node that reports one

_SEE_LOG: Final = "file_not_loaded in the log says why"
# For each mode that admits clients without a token, the setting that causes it.
_WHY_UNAUTHENTICATED: Final = {
    AuthMode.OFF: "auth.tokens is not set",
    AuthMode.OPTIONAL: "auth.required is false",
    # A node of 0.12.0 reports this mode while its cluster version is below 3.
    "waiting": "auth.required takes effect only after bankctl cluster upgrade, or with a newer bankd",
}


def security_checks(view: ClusterView) -> Iterator[Check]:
    nodes = [(status.node_id, status.security) for status in view.reached if status.security is not None]
    if remote := [name for name, security in nodes if security.remote_plaintext]:
        text = f"{_with_verb(remote, 'take')} plain text from other machines (listen.allow_remote_plaintext): it can be read and changed on its way"  # noqa: E501
        yield Check("plain", True, text, warns=True)
    if any(security.tls_mode != "off" for _, security in nodes):
        yield _encryption(nodes)
    yield from _certificates(view, nodes)
    yield from _authentication(nodes)
    yield from _revocations(view, nodes)


def _encryption(nodes: NodeSecurity) -> Check:
    """Report the connections that still lack TLS, or else whether TLS is required everywhere."""
    plain = [
        f"{name} with {_plaintext_connections(security)}"
        for name, security in nodes
        if _plaintext_connections(security)
    ]
    if plain:
        return Check("tls", True, f"connections in plain text: {'; '.join(plain)}")
    lax = [f'{name} "{security.tls_mode}"' for name, security in nodes if security.tls_mode != "require"]
    if lax:
        return Check("tls", True, f'no connection is in plain text; tls.mode can be "require" (now {", ".join(lax)})')
    return Check("tls", True, "is required on all nodes that answer")


def _plaintext_connections(security: SecurityStatus) -> str:
    """Name the peers and clients that are connected to a node without TLS, or return "" if there are none."""
    count = security.plaintext_clients
    clients = [f"{count} client{'s' if count > 1 else ''}"] if count else []
    return ", ".join([*security.plaintext_peers, *clients])


def _authentication(nodes: NodeSecurity) -> Iterator[Check]:
    """Warn of nodes that admit clients without a token, unless authentication is off on all nodes."""
    if all(security.auth == AuthMode.OFF for _, security in nodes):
        return  # as in a cluster on one machine
    open_for_all = [
        f"{_with_verb(names, 'let')} clients without a token do everything: {why}"
        for mode, why in _WHY_UNAUTHENTICATED.items()
        if (names := [name for name, security in nodes if security.auth == mode])
    ]
    if open_for_all:
        yield Check("auth", True, "; ".join(open_for_all), warns=True)


def _certificates(view: ClusterView, nodes: NodeSecurity) -> Iterator[Check]:
    """Report if a CA that one node has removed may still be trusted by another one."""
    risk = "so a removed CA may still be trusted"
    if outdated := [one.node_id for one in view.reached if any(s.resource == "certificates" for s in one.shortages)]:
        yield Check("certs", False, f"{', '.join(outdated)} could not load the files of [tls], {risk}: {_SEE_LOG}")
    elif groups := _differing([(name, security.cas) for name, security in nodes]):
        yield Check("certs", True, f"the CAs differ between {groups}, {risk}: copy tls.ca to all nodes", warns=True)


def _revocations(view: ClusterView, nodes: NodeSecurity) -> Iterator[Check]:
    """Report if a token that one node has revoked may still work on another one."""
    risk, advice = "so a revoked token may still work", "copy the newest auth.tokens to all nodes"
    strangers = [one.name for one in view.nodes if one.error and one.error.reason == Reason.UNAUTHENTICATED]
    if outdated := [name for name, security in nodes if security.callers_outdated]:
        yield Check("callers", False, f"{', '.join(outdated)} could not load auth.tokens, {risk}: {_SEE_LOG}")
    elif strangers and any(security.auth == AuthMode.REQUIRED for _, security in nodes):  # The caller has a token.
        cause = f"{_with_verb(strangers, 'refuse')} this caller, whom the other nodes accept"
        yield Check("callers", True, f"{cause}, {risk}: {advice}", warns=True)
    elif groups := _differing([(name, security.callers) for name, security in nodes]):
        # The files differ for a moment during every change of the callers, so that alone is only a warning.
        yield Check("callers", True, f"differ between {groups}, {risk}: {advice}", warns=True)


def _differing(fingerprints: Sequence[tuple[str, str]]) -> str:
    """Group the nodes that have a fingerprint by it, as in "n1/n3 and n2". Return "" if all have the same."""
    groups: dict[str, list[str]] = {}
    for name, fingerprint in fingerprints:
        if fingerprint:
            groups.setdefault(fingerprint, []).append(name)
    return " and ".join("/".join(names) for names in groups.values()) if len(groups) > 1 else ""


def _with_verb(names: Sequence[str], verb: str) -> str:
    """Join node names with a verb that agrees in number: "n1 takes", but "n1, n2 take"."""
    return f"{', '.join(names)} {verb}{'s' if len(names) == 1 else ''}"
