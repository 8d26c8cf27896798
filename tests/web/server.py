"""Run `bankd web` as a process, and call it with the standard library alone."""

import json
from contextlib import contextmanager
from http.client import HTTPConnection, HTTPSConnection

import attrs

from bankd.local import Process, free_ports
from tests.waiting import wait_until, whole_log


@attrs.frozen
class Server:
    process: Process
    tls: object = None

    @property
    def url(self):
        return f"http://{self.process.address}"

    def connect(self):
        address = self.process.address
        return (
            HTTPSConnection(address, timeout=60, context=self.tls) if self.tls else HTTPConnection(address, timeout=60)
        )

    def call(self, path, key=None, body=None, headers=()):
        """Return the status and the JSON of the answer. With a key it is a POST."""
        headers = {**dict(headers), **({"Idempotency-Key": key, "Content-Type": "application/json"} if key else {})}
        connection = self.connect()
        try:
            connection.request("POST" if key else "GET", path, key and json.dumps(body), headers)
            answer = connection.getresponse()
            return answer.status, json.load(answer)
        finally:
            connection.close()


@contextmanager
def serving(folder, bank, *flags, tls=None):
    address = f"127.0.0.1:{free_ports(1)[0]}"
    arguments = ["web", str(bank), "--listen", address, *map(str, flags)]
    process = Process("web", arguments, folder, folder / f"web-{address[10:]}.log", address)
    process.start()
    try:
        wait_until("it serves or ends", lambda: "serving" in process.log_tail() or not process.running)
        assert process.running, process.log_tail()
        yield Server(process, tls)
    finally:
        if process.running:
            assert process.terminate() == 0, process.log_tail()
    assert "Traceback" not in whole_log(process), process.log_tail(80)
