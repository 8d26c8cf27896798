"""What real stores do with the requests of a shipper, and what a user is told about a wrong one."""

import json
import re
import subprocess
import time
import traceback
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial

import pytest

from bankd.embedded import open_bank
from bankd.errors import ArchiveUnusable
from bankd.local import answers, free_ports
from bankd.storage.archive.location import open_store
from tests.requirements import needs
from tests.s3 import BUCKET, KEY_ID, SECRET, environment_for, with_policy
from tests.shipper.harness import open_accounts, pay, wait_shipped
from tests.waiting import wait_until

pytestmark = pytest.mark.tools

GARAGE = """
metadata_dir = "meta"
data_dir = "data"
db_engine = "sqlite"
replication_factor = 1
rpc_bind_addr = "127.0.0.1:{rpc}"
rpc_public_addr = "127.0.0.1:{rpc}"
rpc_secret = "{secret}"

[s3_api]
s3_region = "us-east-1"
api_bind_addr = "127.0.0.1:{port}"
"""


@pytest.mark.parametrize("size_bytes", [100, 3 << 20])
def test_only_one_of_simultaneous_puts_creates_an_object(archive, size_bytes):
    contents = [bytes([number]) * size_bytes for number in range(4)]
    with closing(open_store(archive)) as store, ThreadPoolExecutor(4) as threads:
        for name in "log/1", "log/2":
            created = list(threads.map(partial(store.create, name), contents))
            assert created.count(True) == 1
            assert store.get(name) == contents[created.index(True)]


def test_both_stores_answer_alike(archive):
    began_ns = time.time_ns()
    with closing(open_store(archive)) as store:
        assert (store.listing(""), store.get("a/1")) == ({}, None)
        for name, data in ("a/1", b""), ("a/2", b"old"), ("a/2", b"new"), ("a/3/x", b"x"), ("a/4", b"x"):
            store.replace(name, data)
        for _ in range(2):
            store.delete("a/4")
        assert [store.get("a/1", 9), store.get("a/2", 2), store.get("a/2", 9)] == [b"", b"ne", b"new"]
        assert [store.get_end(name, 2) for name in ("a/1", "a/2", "a/3/x", "a/4")] == [b"", b"ew", b"x", None]
        assert sorted(store.listing("a", after="1")) == ["2", "3"]
        assert began_ns - 10**9 <= store.stored_ns("a/2") <= time.time_ns()


def refusal(folder, archive):
    """Return the whole traceback of an opening that fails, shows no key, and leaves no empty bank behind."""
    with pytest.raises(ArchiveUnusable) as raised:
        open_bank(folder, backup=archive).close()
    said = "".join(traceback.format_exception(raised.value))
    assert KEY_ID not in said
    assert SECRET not in said
    assert not folder.exists()
    return said


@pytest.mark.parametrize(
    ("url", "variables", "words"),
    [
        (f"s3://{KEY_ID}:{SECRET}@acme/bank", {}, "not of the form"),
        (f"s3://acme/bank?secret={SECRET}", {}, "not of the form"),
        ("s3:/acme/bank", {}, "not of the form"),
        ("s3://acme/$BANK", {}, "not expanded"),
        ("s3://acne/bank", {}, "NoSuchBucket"),
        (None, {"AWS_ACCESS_KEY_ID": f"{KEY_ID}2"}, "InvalidAccessKeyId"),
        (None, {"AWS_ACCESS_KEY_ID": f"{KEY_ID}\n"}, "check AWS_ACCESS_KEY_ID"),
        (None, {"AWS_SECRET_ACCESS_KEY": f"{SECRET}2"}, "SignatureDoesNotMatch"),
        (None, {"AWS_PROFILE": "none"}, "ProfileNotFound"),
    ],
)
def test_a_wrong_url_key_or_bucket_fails_the_opening(url, variables, words, on_s3, minio, use_store, tmp_path):
    use_store(minio | variables)
    assert words in refusal(tmp_path / "bank", url or on_s3)


@pytest.mark.parametrize(
    ("name", "words"),
    [("disk/archive", "mount its disk"), ("bank/archive", "own folder"), (".", "other files"), ("file", "Not a dir")],
)
def test_a_wrong_folder_fails_the_opening(name, words, tmp_path):
    (tmp_path / "file").touch()
    assert words in refusal(tmp_path / "bank", tmp_path / name)


def key_that_may(minio, *actions):
    rule = {"Effect": "Allow", "Action": [f"s3:{one}" for one in actions], "Resource": "arn:aws:s3:::*"}
    return with_policy(minio, json.dumps({"Version": "2012-10-17", "Statement": [rule]}))


def test_a_shipper_must_put_and_need_not_delete(on_s3, minio, use_store, tmp_path):
    use_store(key_that_may(minio, "ListBucket", "GetObject"))
    assert "AccessDenied" in refusal(tmp_path / "bank", on_s3)
    use_store(key_that_may(minio, "ListBucket", "GetObject", "PutObject"))
    with open_bank(tmp_path / "bank", backup=on_s3, backup_wait=False, backup_interval_s=0.1) as bank:
        open_accounts(bank)
        for _ in range(2):
            wait_shipped(on_s3, pay(bank))
    with closing(open_store(on_s3)) as store, pytest.raises(ArchiveUnusable, match="AccessDenied"):
        store.delete("BANK")


def test_a_refused_key_is_read_again(on_s3, minio, use_store):
    use_store(minio | {"AWS_ACCESS_KEY_ID": "the-old-key"})
    with closing(open_store(on_s3)) as store:
        with pytest.raises(ArchiveUnusable):
            store.listing("")
        use_store(minio)
        assert store.listing("") == {}


@pytest.fixture
def garage(tmp_path):
    """The variables for a Garage with one bucket."""
    (rpc, port), key, secret = free_ports(2), "GK" + "1" * 24, "2" * 64
    (tmp_path / "garage.toml").write_text(GARAGE.format(rpc=rpc, port=port, secret=secret))
    command = [needs("garage"), "--config=garage.toml"]

    def run(words):
        return subprocess.check_output([*command, *words.split()], cwd=tmp_path, text=True)

    with subprocess.Popen([*command, "server"], cwd=tmp_path) as server:
        try:
            wait_until("Garage answers", lambda: all(answers(f"127.0.0.1:{one}") for one in (rpc, port)))
            run(f"layout assign --zone here --capacity 1G {re.match('[0-9a-f]+', run('node id --quiet'))[0]}")
            run("layout apply --version 1")
            run(f"key import --yes {key} {secret}")
            run(f"bucket create {BUCKET}")
            run(f"bucket allow --read --write --key {key} {BUCKET}")
            yield environment_for(port, key, secret)
        finally:
            server.kill()


def test_garage_is_refused_each_time_because_it_overwrites(garage, use_store, tmp_path):
    use_store(garage)
    for _ in range(2):
        assert "ignores If-None-Match" in refusal(tmp_path / "bank", f"s3://{BUCKET}/bank")
