"""Translate boto3 exceptions: transient errors to ArchiveUnreachable, and permanent ones to ArchiveUnusable.

Messages include the error code but never the original text, which may contain credentials.
"""

from typing import Any, Final

from botocore import exceptions
from botocore.parsers import ResponseParserError
from urllib3.exceptions import HTTPError

from bankd.errors import ArchiveUnreachable, ArchiveUnusable
from bankd.storage.archive.store import StoreBusy

# The advice for the operator that ends each message.
_KEYS: Final = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
_EXPIRED: Final = "the temporary key has expired: renew it, or use a role or an AWS_PROFILE that renews itself"
_KMS: Final = "enable the bucket's KMS key, and allow kms:GenerateDataKey and kms:Decrypt on it"
_RIGHTS: Final = "let the key list, get and put objects there, and use the bucket's KMS key if any; prune also deletes"
_FULL: Final = "the bucket is full: give it more room, or prune the archive"
_TOO_LARGE: Final = "the object is too large for one put: raise the limit of the store or its proxy, or use a folder"
_CERTIFICATE: Final = "the store's certificate must be valid for its name; for a private CA, set AWS_CA_BUNDLE"
_NETWORK: Final = "check the store, the network and AWS_ENDPOINT_URL"
_SETTINGS: Final = "check the URL, AWS_PROFILE, AWS_DEFAULT_REGION and AWS_ENDPOINT_URL"

# Error codes for which a retry does not help, each with the advice for the operator.
_PERMANENT_CODES: Final = {
    "AccessDenied": _RIGHTS,
    "NoSuchBucket": "correct the URL, or make the bucket",
    "NotImplemented": "use a store that supports If-None-Match",
    "RequestTimeTooSkewed": "set the clock of this machine",
    "CERTIFICATE_VERIFY_FAILED": _CERTIFICATE,
    "UnreadableCertificates": "let AWS_CA_BUNDLE name a file with the certificate of the CA, in PEM",
    "MemoryError": "an object is too large for the memory of this process",
    "HTTPClientError": _KEYS,  # The request could not be built, for example because a key ends in a newline.
    **dict.fromkeys(("InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "InvalidTokenId"), _KEYS),
    **dict.fromkeys(("NoCredentialsError", "PartialCredentialsError"), _KEYS),
    **dict.fromkeys(("ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired"), _EXPIRED),
    **dict.fromkeys(("TokenRetrievalError", "UnauthorizedSSOTokenError"), _EXPIRED),
    **dict.fromkeys(("EntityTooLarge", "MaxMessageLengthExceeded", "413"), _TOO_LARGE),
    **dict.fromkeys(("QuotaExceeded", "XMinioAdminBucketQuotaExceeded"), _FULL),
}

# Error codes that are transient whatever their HTTP status, each with the advice in case they persist.
_TRANSIENT_CODES: Final = {
    "XMinioStorageFull": _FULL,
    "CredentialRetrievalError": "check the role or the program that supplies the key",
    **dict.fromkeys(("ConditionalRequestConflict", "OperationAborted"), "another put of this name is in progress"),
    **dict.fromkeys(("ThrottlingException", "KMS.ThrottlingException"), "raise the request quota of the store or KMS"),
    **dict.fromkeys(("RequestTimeout", "IncompleteBody", "IncompleteResponse", "BadDigest"), _NETWORK),
}
_TRANSIENT_STATUSES: Final = (408, 409, 429)
# A transient error with one of these statuses shows that the store itself is up, and becomes StoreBusy. The list omits
# 502 and 504, which come from a proxy, and 507, which means that the store is full.
_BUSY_STATUSES: Final = (400, 408, 409, 429, 500, 503)
_TRANSIENT_ERRORS: Final = (
    exceptions.ConnectionError,
    exceptions.ConnectionClosedError,
    exceptions.ReadTimeoutError,
    exceptions.ResponseStreamingError,
    exceptions.IncompleteReadError,
    ResponseParserError,  # S3 may answer a listing with 200 and invalid XML.
    HTTPError,  # boto3 does not wrap a failure of TLS during a download.
)


class KeyRefused(ArchiveUnusable):
    """The credentials are wrong or have expired. Reloading the AWS profile may give new ones."""


def translate(error: Exception, location: str) -> ArchiveUnreachable | ArchiveUnusable:
    """Return our error for an exception of boto3. An error that is not known to be transient counts as permanent."""
    code = code_of(error)
    if code not in _PERMANENT_CODES and (code in _TRANSIENT_CODES or _is_transient(error)):
        is_busy = isinstance(error, exceptions.ClientError) and _status_of(error) in _BUSY_STATUSES
        outage = StoreBusy if is_busy else ArchiveUnreachable
        return outage(f"{location} cannot be reached: {code} ({_TRANSIENT_CODES.get(code, _NETWORK)})")
    advice = _KMS if _is_about_kms(error) else _PERMANENT_CODES.get(code, _SETTINGS)
    kind = KeyRefused if advice in (_KEYS, _EXPIRED) else ArchiveUnusable
    return kind(f"{location} cannot be used: {code} ({advice})")


def code_of(error: Any) -> str:
    """Return the store's error code, or a name for a client-side failure."""
    if isinstance(error, exceptions.ClientError):
        code = str(error.response.get("Error", {}).get("Code", "an unknown error"))
        content_type = error.response.get("ResponseMetadata", {}).get("HTTPHeaders", {}).get("content-type", "")
        # If the XML body was truncated, boto3 reports the HTTP status as the code.
        return "IncompleteResponse" if code.isdigit() and "/xml" in content_type else code
    if isinstance(error, RuntimeError) and "expired" in str(error):  # boto3 has no class for this.
        return "ExpiredToken"
    if isinstance(error, exceptions.SSLError):
        if "CERTIFICATE_VERIFY_FAILED" in str(error) or "doesn't match" in str(error):
            return "CERTIFICATE_VERIFY_FAILED"
        if any(words in str(error) for words in ("[X509", "No such file", "Permission denied")):
            return "UnreadableCertificates"
    return type(error).__name__


def _status_of(error: Any) -> int:
    return int(error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 500))


def _is_transient(error: Any) -> bool:
    if isinstance(error, exceptions.ClientError):
        status = _status_of(error)
        return status >= 500 or status in _TRANSIENT_STATUSES
    return isinstance(error, _TRANSIENT_ERRORS)


def _is_about_kms(error: Exception) -> bool:
    """Recognize a code such as KMS.DisabledException, or an AccessDenied that names an action such as kms:Decrypt."""
    return isinstance(error, exceptions.ClientError) and ("kms:" in str(error) or "KMS" in code_of(error))
