"""Run MinIO on this machine, as the S3 store of tests. The program `minio` must be on PATH."""

import os
import subprocess
import time
from collections.abc import Iterator, Mapping
from contextlib import closing, contextmanager
from pathlib import Path
from typing import Any, Final

import boto3
from botocore.config import Config
from botocore.exceptions import BotoCoreError, ClientError

from bankd.local import POLL_S, START_S_MAX, free_ports

BUCKET: Final = "acme"
KEY_ID: Final = "key-id-of-the-tests"
SECRET: Final = "secret-of-the-tests"


def environment_for(port: int, key_id: str = KEY_ID, secret: str = SECRET) -> dict[str, str]:
    """Return the variables that lead boto3 to a store on this machine, and away from the user's own account."""
    return {
        "AWS_ENDPOINT_URL": f"http://127.0.0.1:{port}",
        "AWS_ACCESS_KEY_ID": key_id,
        "AWS_SECRET_ACCESS_KEY": secret,
        "AWS_DEFAULT_REGION": "us-east-1",
        "AWS_EC2_METADATA_DISABLED": "true",
        "AWS_CONFIG_FILE": os.devnull,
        "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    }


def client_of(environment: Mapping[str, str], service: str = "s3") -> Any:
    """Return a client of boto3 for the store that these variables name. It tries each request once."""
    return boto3.client(
        service,
        endpoint_url=environment["AWS_ENDPOINT_URL"],
        aws_access_key_id=environment["AWS_ACCESS_KEY_ID"],
        aws_secret_access_key=environment["AWS_SECRET_ACCESS_KEY"],
        region_name=environment["AWS_DEFAULT_REGION"],
        config=Config(retries={"total_max_attempts": 1}),
    )


def with_policy(environment: Mapping[str, str], policy: str) -> dict[str, str]:
    """Return the variables for a temporary key of the same MinIO, which may do only what this JSON allows."""
    with closing(client_of(environment, "sts")) as tokens:
        role = tokens.assume_role(RoleArn="arn:minio:iam:::role/unused", RoleSessionName="shipper", Policy=policy)
    key = role["Credentials"]
    return dict(environment) | {
        "AWS_ACCESS_KEY_ID": key["AccessKeyId"],
        "AWS_SECRET_ACCESS_KEY": key["SecretAccessKey"],
        "AWS_SESSION_TOKEN": key["SessionToken"],
    }


@contextmanager
def running_minio(folder: Path) -> Iterator[dict[str, str]]:
    """Yield the environment variables for a MinIO with the bucket `acme`. Its data and its log are in `folder`."""
    folder.mkdir(parents=True, exist_ok=True)
    [port] = free_ports(1)
    command = ["minio", "server", "--quiet", f"--address=127.0.0.1:{port}", "--certs-dir=certs", "data"]
    settings = {
        "PATH": os.environ["PATH"],
        "HOME": str(folder.absolute()),
        "MINIO_ROOT_USER": KEY_ID,
        "MINIO_ROOT_PASSWORD": SECRET,
        "MINIO_UPDATE": "off",
        "MINIO_BROWSER": "off",
    }
    with (
        open(folder / "minio.log", "wb") as log,
        subprocess.Popen(command, cwd=folder, env=settings, stdout=log, stderr=log) as server,
    ):
        try:
            _make_bucket(server, environment_for(port), folder / "minio.log")
            yield environment_for(port)
        finally:
            server.kill()


def _make_bucket(server: "subprocess.Popen[bytes]", environment: Mapping[str, str], log: Path) -> None:
    give_up_at = time.monotonic() + START_S_MAX
    with closing(client_of(environment)) as client:
        while True:
            try:
                if not client.list_buckets()["Buckets"]:
                    client.create_bucket(Bucket=BUCKET)
                return
            except (BotoCoreError, ClientError) as error:
                if server.poll() is not None or time.monotonic() > give_up_at:
                    raise RuntimeError(f"MinIO did not start: {log.read_text()}") from error
            time.sleep(POLL_S)
