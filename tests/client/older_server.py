"""A fake node of the version before positions and page tokens had suffixes."""

import attrs

from bankd.pb.ledger_pb2 import ListChangesRequest, ListTransfersRequest
from bankd.wire.methods import Method
from tests.client.fake_server import FakeServer

FIELDS = {
    Method.LIST_CHANGES: (ListChangesRequest, "after"),
    Method.LIST_TRANSFERS: (ListTransfersRequest, "page_token"),
}


class ServerWithoutSuffixes(FakeServer):
    """It ignores the fields for suffixes, and cannot read a text that has one."""

    def __init__(self, *arguments, **options):
        super().__init__(*arguments, **options)

    def _request(self, connection, frame, output):
        if frame.method in FIELDS:
            request_class, name = FIELDS[frame.method]
            request = request_class.FromString(frame.body)
            request.ClearField("with_suffix")
            request.ClearField(f"{name}_suffix")
            setattr(request, name, getattr(request, name).replace("-", "?"))
            frame = attrs.evolve(frame, body=request.SerializeToString())
        super()._request(connection, frame, output)
