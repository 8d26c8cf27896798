"""A gateway as it runs in earnest: `bankd gateway config.toml`, in a process of its own."""

import os
import signal
import subprocess
import sys
from contextlib import contextmanager

import grpc

from bankd.local import free_ports

# Against a process that hangs. Starting takes a third of a second of work: on a machine busy with other things, and
# with the tests niced, that was seen to take more than 30.
START_SECONDS_MAX = 120
EXIT_SECONDS_MAX = 120


class GatewayProcess:
    """Started by `with`, and killed at its end if it still runs. Its stderr is kept in a file beside the config."""

    def __init__(self, directory, endpoints, *, settings="", address=None):
        self.address = address or free_address()
        self.log_path = directory / "gateway.stderr"
        self._config_path = directory / "gateway.toml"
        listed = ", ".join(f'"{endpoint}"' for endpoint in endpoints)
        self._config_path.write_text(
            f'[cluster]\nname = "main"\n[gateway]\nlisten = "{self.address}"\nendpoints = [{listed}]\n{settings}\n'
        )
        self._process: subprocess.Popen[bytes] | None = None

    def __enter__(self):
        command = [sys.executable, "-X", "faulthandler", "-m", "bankd", "gateway", str(self._config_path)]
        environment = {key: value for key, value in os.environ.items() if not key.startswith("BANKD_")}
        with self.log_path.open("wb") as stderr:
            self._process = subprocess.Popen(command, stderr=stderr, env=environment)
        return self

    def __exit__(self, kind, error, trace):
        assert self._process is not None
        self._process.kill()
        self._process.wait()

    @property
    def running(self):
        return self._process is not None and self._process.poll() is None

    def signal(self, number):
        assert self._process is not None
        self._process.send_signal(number)

    def terminate(self):
        self.signal(signal.SIGTERM)
        return self.wait_exit()

    def wait_exit(self):
        assert self._process is not None
        try:
            return self._process.wait(EXIT_SECONDS_MAX)
        except subprocess.TimeoutExpired:
            self._process.send_signal(signal.SIGABRT)  # makes it write its stacks
            self._process.wait()
            raise AssertionError(f"the gateway did not end:\n{self.log_path.read_text()}") from None

    @contextmanager
    def channel(self):
        """A connected channel. Fails with the gateway's stderr when none comes about."""
        with grpc.insecure_channel(self.address) as channel:
            try:
                grpc.channel_ready_future(channel).result(timeout=START_SECONDS_MAX)
            except grpc.FutureTimeoutError:
                raise AssertionError(f"the gateway did not start:\n{self.log_path.read_text()}") from None
            yield channel


def free_address():
    """A loopback address that was free a moment ago."""
    return f"127.0.0.1:{free_ports(1)[0]}"
