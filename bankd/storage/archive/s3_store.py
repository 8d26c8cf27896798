"""Keep the objects of an archive in a bucket of S3, or of a store with its API.

Keys, region and endpoint come from where boto3 looks for them: the environment and the profiles of AWS. Messages have
only the code of an error, because the text that a store or boto3 gives with it may repeat a key.
"""

from collections.abc import Iterator
from contextlib import contextmanager
from threading import Lock
from typing import Any, Final

import boto3
from botocore import exceptions
from botocore.config import Config

from bankd.errors import ArchiveUnreachable, ArchiveUnusable

CONNECT_S: Final = 3.0
SILENCE_S: Final = 10.0  # A request that hangs for this long is given up.
TRIES: Final = 3

_KEYS: Final = "check AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, or AWS_PROFILE"
_SETTINGS: Final = "check the URL, AWS_PROFILE, AWS_DEFAULT_REGION and AWS_ENDPOINT_URL"
_ADVICE: Final = {
    "AccessDenied": "let the key list, get and put objects there; only prune must also delete them",
    "NoSuchBucket": "correct the URL, or make the bucket",
    "NotImplemented": "use a store that supports If-None-Match",
    "RequestTimeTooSkewed": "set the clock of this machine",
    **dict.fromkeys(("InvalidAccessKeyId", "SignatureDoesNotMatch", "ExpiredToken", "InvalidToken"), _KEYS),
    **dict.fromkeys(("NoCredentialsError", "PartialCredentialsError"), _KEYS),
    "HTTPClientError": _KEYS,  # The request could not be written, as with a line break after a key.
}
_PASSING_STATUSES: Final = (408, 409, 429)  # 409: another conditional write of this name is in progress
_PASSING_ERRORS: Final = (
    exceptions.ConnectionError,
    exceptions.ConnectionClosedError,
    exceptions.ReadTimeoutError,
    exceptions.ResponseStreamingError,
    exceptions.IncompleteReadError,
    exceptions.FlexibleChecksumError,
    exceptions.CredentialRetrievalError,
)


class S3Store:
    """A `Store` below a prefix of a bucket."""

    def __init__(self, bucket: str, prefix: str) -> None:
        self.location = f"s3://{bucket}/{prefix}".rstrip("/")
        self._bucket = bucket
        self._prefix = f"{prefix}/" if prefix else ""
        self._client: Any = None
        self._is_key_refused = False  # A client keeps its first key, so a new one must read the renewed profile.
        self._lock = Lock()

    def create(self, name: str, data: bytes) -> bool:
        with self._using() as client:
            try:
                client.put_object(Bucket=self._bucket, Key=self._prefix + name, Body=data, IfNoneMatch="*")
            except exceptions.ClientError as error:
                if _code_of(error) == "PreconditionFailed":
                    return False
                raise
        return True

    def replace(self, name: str, data: bytes) -> None:
        with self._using() as client:
            client.put_object(Bucket=self._bucket, Key=self._prefix + name, Body=data)

    def get(self, name: str, bytes_max: int | None = None) -> bytes | None:
        part = {} if bytes_max is None else {"Range": f"bytes=0-{bytes_max - 1}"}
        with self._using() as client:
            try:
                return bytes(client.get_object(Bucket=self._bucket, Key=self._prefix + name, **part)["Body"].read())
            except exceptions.ClientError as error:
                if _code_of(error) == "NoSuchKey":
                    return None
                if _code_of(error) == "InvalidRange":  # The object is empty.
                    return b""
                raise

    def names(self, folder: str, after: str = "") -> list[str]:
        prefix = f"{self._prefix}{folder}/" if folder else self._prefix
        start = {"StartAfter": prefix + after} if after else {}
        found: list[str] = []
        with self._using() as client:
            pages = client.get_paginator("list_objects_v2")
            for page in pages.paginate(Bucket=self._bucket, Prefix=prefix, Delimiter="/", **start):
                found += [one["Key"].removeprefix(prefix) for one in page.get("Contents", ())]
                found += [one["Prefix"].removeprefix(prefix).rstrip("/") for one in page.get("CommonPrefixes", ())]
        return list(filter(None, found))  # Consoles mark a folder by an object with the folder's own name.

    def delete(self, name: str) -> None:
        with self._using() as client:
            client.delete_object(Bucket=self._bucket, Key=self._prefix + name)

    def close(self) -> None:
        if self._client is not None:
            self._client.close()

    @contextmanager
    def _using(self) -> Iterator[Any]:
        try:
            with self._lock:  # Threads may share a client, but not the session that makes it.
                if self._client is None or self._is_key_refused:
                    self.close()
                    self._client, self._is_key_refused = _new_client(), False
            yield self._client
        except exceptions.ClientError as error:
            code, status = _code_of(error), error.response.get("ResponseMetadata", {}).get("HTTPStatusCode", 500)
            may_pass = (
                (status >= 500 and code not in _ADVICE) or status in _PASSING_STATUSES or code == "RequestTimeout"
            )
            raise (self._unreachable(code) if may_pass else self._unusable(code)) from None
        except _PASSING_ERRORS as error:
            raise self._unreachable(type(error).__name__) from None
        except (exceptions.BotoCoreError, ValueError) as error:  # ValueError: the endpoint is no URL
            raise self._unusable(type(error).__name__) from None

    def _unreachable(self, code: str) -> ArchiveUnreachable:
        advice = "check the store, the network and AWS_ENDPOINT_URL"
        return ArchiveUnreachable(f"{self.location} cannot be reached: {code} ({advice})")

    def _unusable(self, code: str) -> ArchiveUnusable:
        self._is_key_refused = _ADVICE.get(code) == _KEYS
        return ArchiveUnusable(f"{self.location} cannot be used: {code} ({_ADVICE.get(code, _SETTINGS)})")


def _new_client() -> Any:
    retries = {"mode": "standard", "total_max_attempts": TRIES}
    config = Config(connect_timeout=CONNECT_S, read_timeout=SILENCE_S, retries=retries)
    return boto3.Session().client("s3", config=config)


def _code_of(error: Any) -> str:
    return str(error.response.get("Error", {}).get("Code", "an unknown error"))
