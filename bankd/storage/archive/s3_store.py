"""Keep the objects of an archive in a bucket of S3, or of a store with its API.

Credentials, region and endpoint come from boto3's usual sources: the environment and the AWS profiles. This module does
its own retries, because boto3 does not retry a failure in the body of a response, and never reloads a profile whose
credentials were rotated. In the names here, a *key* is an AWS access key. Only boto3's `Key` is the name of an object.
"""

import os
from base64 import b64encode
from collections.abc import Callable
from contextlib import closing, suppress
from functools import partial
from hashlib import md5
from math import inf
from random import uniform
from threading import Event, Lock
from time import monotonic
from typing import Any, Final

import attrs
import boto3
from botocore import exceptions
from botocore.config import Config
from botocore.loaders import create_loader
from botocore.session import get_session

from bankd.base.text.archive_names import join_s3_url
from bankd.errors import ArchiveUnreachable
from bankd.storage.archive.objects import RACES
from bankd.storage.archive.s3_download import read_body
from bankd.storage.archive.s3_errors import KeyRefused, code_of, translate
from bankd.storage.archive.s3_race import Race, wait_for_other_racers
from bankd.storage.archive.store import ObjectCold, Patience, cold

CONNECT_S: Final = 3.0  # urllib3 also applies it to each send of a request's body.
# The read timeouts. A NAT gateway may forget a connection without a word, and payments wait until that is noticed. So
# the first try of a small request gets little time. Its retries get more, and so do all requests to a slow store.
QUICK_SILENCE_S: Final = 2.0
SILENCE_S: Final = 10.0
SMALL_PUT_BYTES_MAX: Final = 1 << 16
SLOW_FOR_S: Final = 60.0  # how long a store counts as slow after a response that has needed more than QUICK_SILENCE_S
# A large put without a response is repeated once with more time: enough for a link of this speed, up to the maximum.
LARGE_PUT_BYTES: Final = 1 << 20
SLOW_BYTES_PER_S: Final = 100_000
LARGE_PUT_TIMEOUT_S_MAX: Final = 120.0
CONNECTIONS_KEPT: Final = 32  # Each job of a shipper sends several requests at once. urllib3 warns of any beyond these.
TRIES: Final = 3  # attempts for each request; a `Patience` allows more
# The pause between two tries grows by this, up to the maximum, and jitter shortens it by up to a quarter. So the tries
# outlast a second, which they must for a store that takes one write a second for each name, as Cloudflare's does.
PAUSE_S_MIN: Final = 0.5
PAUSE_S_MAX: Final = 4.0
COLD_CLASSES: Final = ("GLACIER", "DEEP_ARCHIVE")  # GLACIER_IR can be read at once.
NEW_KEY_S: Final = 30.0  # how often to reload refused credentials while the AWS settings have not changed

_MODELS: Final = create_loader()  # All clients share the description of the S3 API, which takes megabytes.
_KEY_FILES: Final = {"AWS_SHARED_CREDENTIALS_FILE": "~/.aws/credentials", "AWS_CONFIG_FILE": "~/.aws/config"}


class S3Store:
    """A `Store` below a prefix of a bucket.

    store.py documents the methods. A request that fails with a transient error is tried TRIES times. With `patience`,
    the retries go on until `patience.wait_s` has passed since its first failure.
    """

    lists_ranges = True  # S3 can start a listing at any name.

    def __init__(self, bucket: str, prefix: str, patience: Patience | None = None) -> None:
        self.location = join_s3_url(bucket, prefix)
        self._bucket = bucket
        self._prefix = f"{prefix}/" if prefix else ""
        self._patience = patience
        self._clients: dict[float, Any] = {}  # by their read timeout, which boto3 cannot set for one request
        self._slow_until_s = -inf
        self._races: dict[str, Race] = {}  # by name, while their puts start
        # When the clients were last replaced to reload the credentials, and the hash of the AWS settings at that time.
        self._renewed_at_s = -inf
        self._settings_hash = 0
        self._warned_at_s = -inf  # when `patience.warn` was last called
        # `Patience` applies only after the first connection, so that a mistyped endpoint fails quickly.
        self._has_connected = False
        self._lock = Lock()
        self._closed = Event()

    @property
    def has_client(self) -> bool:
        return bool(self._clients)

    def create(self, name: str, data: bytes) -> bool:
        send = partial(self._put, name, _Upload(data), IfNoneMatch="*")
        if not _is_raced(name):
            return self._request(send, is_small=len(data) <= SMALL_PUT_BYTES_MAX)
        try:
            return self._races.setdefault(name, Race()).put(partial(self._request, send, may_retry=False))
        finally:
            self._races.pop(name, None)

    def replace(self, name: str, data: bytes) -> None:
        self._request(partial(self._put, name, _Upload(data)), is_small=len(data) <= SMALL_PUT_BYTES_MAX)

    def get(self, name: str, bytes_max: int | None = None) -> bytes | None:
        part = {} if bytes_max is None else {"Range": f"bytes=0-{bytes_max - 1}"}
        return self._request(partial(self._get, name, bytes_max, **part))

    def get_end(self, name: str, bytes_max: int) -> bytes | None:
        return self._request(partial(self._get, name, bytes_max, Range=f"bytes=-{bytes_max}"))

    def stored_ns(self, name: str) -> int:
        where = {"Bucket": self._bucket, "Key": self._prefix + name}
        return self._request(lambda client: int(client.head_object(**where)["LastModified"].timestamp()) * 10**9)

    def listing(self, folder: str, after: str = "", until: str = "") -> dict[str, bool]:
        prefix = f"{self._prefix}{folder}/" if folder else self._prefix
        query = {"Prefix": prefix, "Delimiter": "/"} | ({"StartAfter": prefix + after} if after else {})
        is_cold: dict[str, bool] = {}
        while True:
            page = self._request(lambda client: client.list_objects_v2(Bucket=self._bucket, **query))
            for entry in page.get("Contents", ()):
                is_cold[entry["Key"].removeprefix(prefix)] = entry.get("StorageClass") in COLD_CLASSES
            for entry in page.get("CommonPrefixes", ()):
                is_cold[entry["Prefix"].removeprefix(prefix).rstrip("/")] = False
            last_name = next(reversed(is_cold), "")
            if not page.get("IsTruncated") or (until and last_name >= until):
                is_cold.pop("", None)  # Consoles mark a folder by an object with the folder's own name.
                return is_cold
            if page.get("NextContinuationToken") in (None, query.get("ContinuationToken")):
                raise ArchiveUnreachable(f"{self.location} does not continue a listing (it must support ListObjectsV2)")
            query["ContinuationToken"] = page["NextContinuationToken"]

    def delete(self, name: str) -> None:
        where = {"Bucket": self._bucket, "Key": self._prefix + name}
        self._request(lambda client: client.delete_object(**where), may_retry=not _is_raced(name))

    def close(self) -> None:
        self._closed.set()
        self._close_idle_connections()

    def _close_idle_connections(self) -> None:
        for client in self._clients.copy().values():
            client.close()  # This only empties its pool. The client stays usable.

    def _put(self, name: str, upload: "_Upload", client: Any, **condition: str) -> bool:
        """Upload an object. Return False if the store refuses it because `condition` does not hold."""
        # Some stores lack the trailing checksums that boto3 would send, and a bucket with Object Lock needs a checksum.
        checksum = b64encode(md5(upload.data, usedforsecurity=False).digest()).decode()
        try:
            upload.send(client, Bucket=self._bucket, Key=self._prefix + name, ContentMD5=checksum, **condition)
        except exceptions.ClientError as error:
            if condition and code_of(error) == "PreconditionFailed":
                return False
            raise
        return True

    def _get(self, name: str, bytes_max: int | None, client: Any, **part: str) -> bytes | None:
        where = {"Bucket": self._bucket, "Key": self._prefix + name}
        try:
            response = client.get_object(**where, **part)
        except exceptions.ClientError as error:
            match code_of(error):
                case "NoSuchKey":
                    return None
                case "InvalidRange":  # The object is empty.
                    return b""
                case "InvalidObjectState":
                    raise cold(name) from None
            raise
        if bytes_max is None or response.get("ContentLength", inf) <= bytes_max:
            return read_body(response, lambda rest: self._request(lambda again: again.get_object(**where, Range=rest)))
        with closing(response["Body"]) as body:  # A proxy has ignored the range, or does not tell the length.
            return bytes(body.read(bytes_max))

    def _request[T](self, send: Callable[[Any], T], *, is_small: bool = True, may_retry: bool = True) -> T:
        """Call `send` with a boto3 client, and retry transient failures with backoff and jitter.

        `is_small` says that the request has little to upload, so that the response should begin at once.
        """
        failure_times: list[float] = []
        while True:
            began_s = monotonic()
            is_quick = is_small and not failure_times and began_s >= self._slow_until_s
            try:
                answer = self._try_with_newest_key(send, QUICK_SILENCE_S if is_quick else SILENCE_S)
            except ArchiveUnreachable as error:
                failure_times.append(monotonic())
                if not may_retry or (len(failure_times) >= TRIES and not self._keeps_trying(error, failure_times[0])):
                    raise
                pause_s = min(PAUSE_S_MIN * len(failure_times), PAUSE_S_MAX)
                if self._closed.wait(uniform(0.75 * pause_s, pause_s)):
                    raise
            else:
                if is_small and not is_quick and (now_s := monotonic()) > began_s + QUICK_SILENCE_S:
                    self._slow_until_s = now_s + SLOW_FOR_S
                return answer

    def _keeps_trying(self, error: ArchiveUnreachable, failing_since_s: float) -> bool:
        """Return whether `Patience` allows another retry, and if so, warn of the outage.

        There is no new warning if any request has already caused one since this request began to fail.
        """
        if self._patience is None or not self._has_connected or monotonic() > failing_since_s + self._patience.wait_s:
            return False
        with self._lock:
            if self._warned_at_s < failing_since_s:
                self._warned_at_s = monotonic()
                self._patience.warn(f"trying again for up to {self._patience.wait_s:g} s: {error}")
        return True

    def _try_with_newest_key[T](self, send: Callable[[Any], T], silence_s: float) -> T:
        try:
            return self._try(send, silence_s, renew=False)
        except KeyRefused:  # A boto3 client caches its credentials, so only a new one sees a rotated key.
            return self._try(send, silence_s, renew=True)

    def _try[T](self, send: Callable[[Any], T], silence_s: float, *, renew: bool) -> T:
        """Call `send` once, and translate its errors. `renew` asks for a new client that reloads the credentials."""
        try:
            answer = send(self._shared_client(silence_s, renew))
        except ObjectCold:
            raise
        except Exception as error:  # Credential providers also raise RuntimeError, OSError, ValueError and others.
            self._has_connected |= not isinstance(error, exceptions.ConnectionError)
            # If no response has come, the other connections of the pool may be dead, too.
            if not isinstance(error, exceptions.ClientError):
                self._close_idle_connections()
            raise translate(error, self.location) from None
        self._has_connected = True
        return answer

    def _shared_client(self, silence_s: float, renew: bool) -> Any:
        with self._lock:  # Threads may share a client, but not the session that makes it.
            if renew and self._claim_renewal():
                self._close_idle_connections()
                self._clients = {silence_s: _new_client(silence_s)}
            elif silence_s not in self._clients:
                self._clients[silence_s] = _new_client(silence_s)
            return self._clients[silence_s]

    def _claim_renewal(self) -> bool:
        """Return whether to create a new client in order to reload the credentials, and if so, record the renewal.

        A new client for every refused request would use too much memory. So one is created only if the AWS settings
        have changed, or NEW_KEY_S has passed.
        """
        settings_hash = _hash_aws_settings()
        now_s = monotonic()
        if settings_hash == self._settings_hash and now_s < self._renewed_at_s + NEW_KEY_S:
            return False
        self._settings_hash = settings_hash
        self._renewed_at_s = now_s
        return True


@attrs.define
class _Upload:
    """The body of a put, across its tries.

    A proxy or a tunnel may accept megabytes at once, and forward them slowly. The read timeout runs meanwhile. So
    a large body that gets no response is sent once more, by a new client with a longer read timeout.
    """

    data: bytes
    _has_waited_long: bool = False

    def send(self, client: Any, **arguments: str) -> None:
        try:
            client.put_object(Body=self.data, **arguments)
        except exceptions.ReadTimeoutError:
            if len(self.data) < LARGE_PUT_BYTES or self._has_waited_long:
                raise
            self._has_waited_long = True
            silence_s = min(SILENCE_S + len(self.data) / SLOW_BYTES_PER_S, LARGE_PUT_TIMEOUT_S_MAX)
            with closing(_new_client(silence_s)) as patient_client:
                patient_client.put_object(Body=self.data, **arguments)


def _is_raced(name: str) -> bool:
    """Return whether probe.py races for this name. A retry comes too late for that, and would only delay the start."""
    return name.startswith(f"{RACES}/")


def _hash_aws_settings() -> int:
    """Return a number that changes when a variable or a profile of AWS does."""
    sources: list[object] = [os.environ.get(name) for name in os.environ if name.startswith("AWS_")]
    for variable, default in _KEY_FILES.items():
        with suppress(OSError):
            sources.append(os.stat(os.path.expanduser(os.environ.get(variable, default))).st_mtime_ns)
    return hash(tuple(sources))


def _new_client(silence_s: float) -> Any:
    config = Config(
        connect_timeout=CONNECT_S,
        read_timeout=silence_s,
        max_pool_connections=CONNECTIONS_KEPT,
        retries={"mode": "standard", "total_max_attempts": 1},
        request_checksum_calculation="when_required",
        response_checksum_validation="when_required",  # Each object of an archive has its own checksum.
    )
    session = get_session()
    # `boto3.Session` appends a search path to the session's loader. So register the shared loader only afterwards, or
    # its list of paths would grow with every client.
    boto_session = boto3.Session(botocore_session=session)
    session.register_component("data_loader", _MODELS)
    client = boto_session.client("s3", config=config)
    client.meta.events.register("before-send.s3.PutObject", wait_for_other_racers)
    return client
