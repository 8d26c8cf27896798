"""Turn a failure of boto3 into an error that names its cause, and says whether another try may succeed.

Messages have only the code of an error, because the text that a store or boto3 gives with it may repeat a key.
"""

from typing import Any, Final

from botocore import exceptions
from botocore.parsers import ResponseParserError
from urllib3.exceptions import HTTPError

from bankd.errors import ArchiveUnreachable, ArchiveUnusable
from bankd.storage.archive.store import StoreBusy

_KEYS: Final = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
_EXPIRED: Final = "the temporary key has expired: renew it, or use a role or an AWS_PROFILE that renews itself"
_KMS: Final = "enable the bucket's KMS key, and allow kms:GenerateDataKey and kms:Decrypt on it"
_RIGHTS: Final = "let the key list, get and put objects there, and use the bucket's KMS key if any; prune also deletes"
_FULL: Final = "the bucket is full: give it more room, or prune the archive"
_TOO_LARGE: Final = "the object is too large for one put: raise the limit of the store or its proxy, or use a folder"
_CERTIFICATE: Final = "the store's certificate must be valid for its name; for a private CA, set AWS_CA_BUNDLE"
_NETWORK: Final = "check the store, the network and AWS_ENDPOINT_URL"
_SETTINGS: Final = "check the URL, AWS_PROFILE, AWS_DEFAULT_REGION and AWS_ENDPOINT_URL"

# What a person must do about a code. Waiting does not help with these.
_REFUSALS: Final = {
    "AccessDenied": _RIGHTS,
    "NoSuchBucket": "correct the URL, or make the bucket",
    "NotImplemented": "use a store that supports If-None-Match",
    "RequestTimeTooSkewed": "set the clock of this machine",
    "CERTIFICATE_VERIFY_FAILED": _CERTIFICATE,
    "UnreadableCertificates": "let AWS_CA_BUNDLE name a file with the certificate of the CA, in PEM",
    "MemoryError": "an object is too large for the memory of this process",
    "HTTPClientError": _KEYS,  # The request could not be written, as with a line break after a key.
    **dict.fromkeys(("InvalidAccessKeyId", "SignatureDoesNotMatch", "InvalidToken", "InvalidTokenId"), _KEYS),
    **dict.fromkeys(("NoCredentialsError", "PartialCredentialsError"), _KEYS),
    **dict.fromkeys(("ExpiredToken", "ExpiredTokenException", "TokenRefreshRequired"), _EXPIRED),
    **dict.fromkeys(("TokenRetrievalError", "UnauthorizedSSOTokenError"), _EXPIRED),
    **dict.fromkeys(("EntityTooLarge", "MaxMessageLengthExceeded", "413"), _TOO_LARGE),
    **dict.fromkeys(("QuotaExceeded", "XMinioAdminBucketQuotaExceeded"), _FULL),
}

# Codes that may pass whatever their HTTP status, and what to do if they last.
_OUTAGES: Final = {
    "XMinioStorageFull": _FULL,
    "CredentialRetrievalError": "check the role or the program that supplies the key",
    **dict.fromkeys(("ConditionalRequestConflict", "OperationAborted"), "another put of this name is in progress"),
    **dict.fromkeys(("ThrottlingException", "KMS.ThrottlingException"), "raise the request quota of the store or KMS"),
    **dict.fromkeys(("RequestTimeout", "IncompleteBody", "IncompleteResponse", "BadDigest"), _NETWORK),
}
_PASSING_STATUSES: Final = (408, 409, 429)
_BUSY_STATUSES: Final = (400, 408, 409, 429, 500, 503)  # With 502 or 504, only a proxy answers. 507 is a full store.
_PASSING_ERRORS: Final = (
    exceptions.ConnectionError,
    exceptions.ConnectionClosedError,
    exceptions.ReadTimeoutError,
    exceptions.ResponseStreamingError,
    exceptions.IncompleteReadError,
    ResponseParserError,  # S3 may answer a listing with 200 and invalid XML.
    HTTPError,  # boto3 does not wrap a failure of TLS during a download.
)


class KeyRefused(ArchiveUnusable):
    """The key is wrong or has expired. Its profile may have a new one by now."""


def translate(error: Exception, location: str) -> ArchiveUnreachable | ArchiveUnusable:
    code = code_of(error)
    if code not in _REFUSALS and (code in _OUTAGES or _may_pass(error)):
        is_busy = isinstance(error, exceptions.ClientError) and _status_of(error) in _BUSY_STATUSES
        outage = StoreBusy if is_busy else ArchiveUnreachable
        return outage(f"{location} cannot be reached: {code} ({_OUTAGES.get(code, _NETWORK)})")
    advice = _KMS if _is_about_kms(error) else _REFUSALS.get(code, _SETTINGS)
    kind = KeyRefused if advice in (_KEYS, _EXPIRED) else ArchiveUnusable
    return kind(f"{location} cannot be used: {code} ({advice})")


def code_of(error: Any) -> str:
    """Return the code that the store gave, or a name for what failed on this side."""
    if isinstance(error, exceptions.ClientError):
        code = str(error.response.get("Error", {}).get("Code", "an unknown error"))
        content_type = error.response.get("ResponseMetadata", {}).get("HTTPHeaders", {}).get("content-type", "")
        # boto3 gives the status in place of the code if the XML was cut.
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


def _may_pass(error: Any) -> bool:
    if isinstance(error, exceptions.ClientError):
        status = _status_of(error)
        return status >= 500 or status in _PASSING_STATUSES
    return isinstance(error, _PASSING_ERRORS)


def _is_about_kms(error: Exception) -> bool:
    """S3 has codes such as KMS.DisabledException. A missing right is an AccessDenied whose text names kms:Decrypt."""
    return isinstance(error, exceptions.ClientError) and ("kms:" in str(error) or "KMS" in code_of(error))
