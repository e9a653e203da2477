"""`bessemer worker` names the remedy for a development directory that has no worker token."""

import json
import pathlib
from concurrent.futures import ThreadPoolExecutor

import grpc
from testkit import binary, execute


def field(number: int, value: bytes) -> bytes:
    """A protobuf field of less than 128 bytes."""
    return bytes([number << 3 | 2, len(value)]) + value


def refuse(_request: bytes, context: grpc.ServicerContext) -> None:
    info = field(1, b"Forbidden") + field(3, field(1, b"outcome") + field(2, b"refused"))
    status = field(3, field(1, b"type.googleapis.com/google.rpc.ErrorInfo") + field(2, info))
    context.set_trailing_metadata((("grpc-status-details-bin", status),))
    context.abort(grpc.StatusCode.PERMISSION_DENIED, "This operation requires a runner token")


def test_an_old_development_directory(tmp_path: pathlib.Path) -> None:
    methods = {"GetGroups": grpc.unary_unary_rpc_method_handler(refuse)}
    service = grpc.method_handlers_generic_handler("bessemer.v1.RunnerService", methods)
    server = grpc.server(ThreadPoolExecutor(1), [service])
    url = f"http://127.0.0.1:{server.add_insecure_port('127.0.0.1:0')}"
    nodes = [{"id": 1, "pid": None, "http": url, "metrics": ""}]
    cluster = {"nodes": nodes, "project_id": "0" * 24, "token": "owner", "admin_token": "admin"}
    (tmp_path / "cluster.json").write_text(json.dumps(cluster))
    server.start()
    try:
        worker = binary(), "worker", "tasks", "--dir", tmp_path
        assert "Restart `bessemer dev`" in execute(*worker, status=6).stderr
    finally:
        server.stop(None).wait()
