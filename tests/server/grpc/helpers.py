"""Helpers that several test files use."""

from grpc_health.v1 import health_pb2, health_pb2_grpc

SERVING = health_pb2.HealthCheckResponse.SERVING
NOT_SERVING = health_pb2.HealthCheckResponse.NOT_SERVING
WATCH_SECONDS_MAX = 60  # a probe a second, and a busy machine


def watch(channel, service=""):
    """The states as they come."""
    stub = health_pb2_grpc.HealthStub(channel)
    for answer in stub.Watch(health_pb2.HealthCheckRequest(service=service), timeout=WATCH_SECONDS_MAX):
        yield answer.status
