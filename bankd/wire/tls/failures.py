"""Describe TLS errors. OpenSSL's messages name neither the certificate nor the remedy."""

from ssl import SSLCertVerificationError, SSLError, SSLObject
from typing import Final

from bankd.wire.tls.chain import chain_of_peer, first_to_expire

_UNKNOWN_CA: Final = "was signed by a CA that is not known here (both sides need the CA of the cluster)"

# OpenSSL's X509_V_ERR numbers.
NOT_YET_VALID: Final = 9
EXPIRED: Final = 10
WRONG_USE: Final = 26

# Errors in the other side's certificate, by OpenSSL's X509_V_ERR numbers.
_VERIFICATION: Final = {
    NOT_YET_VALID: "is not valid yet (compare the clocks of both machines)",
    EXPIRED: "has expired (make a new one: bankd cert ... --replace)",
    18: _UNKNOWN_CA,  # the certificate is self-signed
    19: _UNKNOWN_CA,  # the chain ends at an untrusted self-signed CA
    20: _UNKNOWN_CA,  # the CA is missing
    21: _UNKNOWN_CA,
    WRONG_USE: "is not made for this use (a node's needs the uses serverAuth and clientAuth, a client's clientAuth, a gateway's serverAuth)",  # noqa: E501
}

# Alerts from the other side and protocol errors, keyed by a part of OpenSSL's name for the error. A certificate that is
# not valid yet causes ALERT_BAD_CERTIFICATE.
_ALERTS: Final = {
    "ALERT_UNKNOWN_CA": "it rejected our certificate: it does not know the CA that signed it",
    "ALERT_CERTIFICATE_EXPIRED": "it rejected our certificate, which has expired, or one of its CAs has (make a new one: bankd cert ... --replace)",  # noqa: E501
    "ALERT_CERTIFICATE_REQUIRED": "it requires a client certificate",
    "NOT_RETURN_A_CERTIFICATE": "it has no certificate",
    "ALERT_BAD_CERTIFICATE": "it rejected our certificate: not valid yet, or damaged (compare the clocks of both machines)",  # noqa: E501
    "ALERT_UNSUPPORTED_CERTIFICATE": "it rejected our certificate: not made for this use",
    "ALERT_PROTOCOL_VERSION": "it does not speak TLS 1.3",
    "UNSUPPORTED_PROTOCOL": "it does not speak TLS 1.3",
    "WRONG_VERSION_NUMBER": "it speaks plain text, not TLS",
}


def describe_failure(error: SSLError, tls: SSLObject) -> str:
    """Return why a connection failed. "It" is the other side."""
    if isinstance(error, SSLCertVerificationError):
        why = _fault_of_ca(error.verify_code, tls) or _VERIFICATION.get(error.verify_code)
        return f"its certificate {why or f'was not accepted: {error.verify_message}'}"
    reason = error.reason or ""
    known = next((words for name, words in _ALERTS.items() if name in reason), None)
    return known or f"TLS failed: {reason.replace('_', ' ').lower() or error}"


def _fault_of_ca(verify_code: int, tls: SSLObject) -> str:
    """Describe the fault if it lies in a CA of the chain, or return "". OpenSSL's error does not say where it lies."""
    chain = chain_of_peer(tls) if verify_code in (NOT_YET_VALID, EXPIRED) else []
    if not chain:
        return ""
    # Blame the certificate that expires first, or that becomes valid last.
    if verify_code == EXPIRED:
        faulty, why = first_to_expire(chain), "has expired (renew or replace that CA)"
    else:
        faulty, why = max(chain, key=lambda certificate: certificate.begins_s), _VERIFICATION[NOT_YET_VALID]
    return f"depends on the CA {faulty.subject!r}, which {why}" if faulty.is_ca else ""
