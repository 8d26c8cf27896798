"""Serve gRPC reflection, v1 and v1alpha, which describes methods and messages to grpcurl, Postman and `buf curl`.

Both versions have the same messages. The library has only v1alpha, so v1 is a renamed copy of it.

Reflection needs no token, and one read from a socket can hold a thousand requests. The library takes long to describe a
file, so each description is cached.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from google.protobuf import descriptor_pb2, descriptor_pool, text_format
from google.protobuf.descriptor import FileDescriptor
from google.protobuf.message import DecodeError
from google.rpc import error_details_pb2
from grpc_health.v1 import health_pb2
from grpc_reflection.v1alpha import reflection, reflection_pb2
from grpc_reflection.v1alpha.reflection_pb2 import ServerReflectionRequest, ServerReflectionResponse

from bankd.errors import Code
from bankd.pb import bank_pb2, ledger_pb2
from bankd.server.http2.calls import Call, Method, Status

V1ALPHA: Final = reflection.SERVICE_NAME
V1: Final = V1ALPHA.replace("v1alpha", "v1")


class Reflection:
    def __init__(self, services: Iterable[str]) -> None:
        """Reflection lists `services` and its own two."""
        pool = _make_pool()
        names = (*services, V1, V1ALPHA)
        self._pool = pool
        self._servicer = reflection.ReflectionServicer(names, pool=pool)
        descriptors = [pool.FindServiceByName(name) for name in names]
        self._service_of_method = {
            method.full_name: service.full_name for service in descriptors for method in service.methods
        }
        self._list_response = self._describe(ServerReflectionRequest(list_services=""))
        self._not_found_response = self._describe(ServerReflectionRequest(file_by_filename=""))
        self._file_responses: dict[str, bytes] = {}  # by the name of the file

    def methods(self) -> Mapping[str, Method]:
        return {f"/{service}/ServerReflectionInfo": Method(self._answer, takes_many=True) for service in (V1, V1ALPHA)}

    def _answer(self, call: Call, body: bytes) -> None:
        try:
            request = ServerReflectionRequest.FromString(body)
        except DecodeError:
            call.fail(Status(Code.INVALID_ARGUMENT, "this is no ServerReflectionRequest"))
            return
        # Concatenated protobuf messages are read as one, with the fields of both.
        call.send(ServerReflectionResponse(original_request=request).SerializeToString() + self._find(request))

    def _find(self, request: ServerReflectionRequest) -> bytes:
        """Return the encoded response to a request, from the cache if possible."""
        if request.HasField("list_services"):
            return self._list_response
        if request.WhichOneof("message_request") not in ("file_containing_symbol", "file_by_filename"):
            return self._describe(request)  # it asks about extensions, which no file here has
        try:
            if request.HasField("file_containing_symbol"):
                symbol = request.file_containing_symbol
                # The library finds only the names of services and messages.
                file = self._pool.FindFileContainingSymbol(self._service_of_method.get(symbol, symbol))
            else:
                file = self._pool.FindFileByName(request.file_by_filename)
        except KeyError:
            return self._not_found_response
        if file.name not in self._file_responses:
            self._file_responses[file.name] = self._describe(ServerReflectionRequest(file_by_filename=file.name))
        return self._file_responses[file.name]

    def _describe(self, request: ServerReflectionRequest) -> bytes:
        """Return the library's encoded response, without the echo of the request, so that it can be reused."""
        [answer] = self._servicer.ServerReflectionInfo(iter([request]), None)
        answer.ClearField("original_request")
        return bytes(answer.SerializeToString())


def _make_pool() -> descriptor_pool.DescriptorPool:
    """Return the descriptors of the services and of the error details. grpcurl shows only details that are here."""
    pool = descriptor_pool.DescriptorPool()
    added: set[str] = set()
    for module in (bank_pb2, ledger_pb2, error_details_pb2, health_pb2, reflection_pb2):
        _add(pool, added, module.DESCRIPTOR)
    described = descriptor_pb2.FileDescriptorProto.FromString(reflection_pb2.DESCRIPTOR.serialized_pb)
    v1 = text_format.Parse(str(described).replace("v1alpha", "v1"), descriptor_pb2.FileDescriptorProto())
    pool.AddSerializedFile(v1.SerializeToString())
    return pool


def _add(pool: descriptor_pool.DescriptorPool, added: set[str], file: FileDescriptor) -> None:
    """Add a file to the pool, after the files that it imports."""
    if file.name not in added:
        added.add(file.name)
        for dependency in file.dependencies:
            _add(pool, added, dependency)
        pool.AddSerializedFile(file.serialized_pb)
