"""The test kit's Docker engine explains a failed start, because its log is deleted afterwards."""

import os
import shutil

import pytest

from testkit.engine import Engine
from testkit.wait import Failed


def test_an_engine_that_exits_at_its_start_is_reported_with_its_log(tmp_path, monkeypatch):
    programs = {"setpriv": "echo 'failed to start daemon' >&2; exit 3", "docker": "exit 1"}
    for name, script in programs.items():
        (tmp_path / name).write_text(f"#!/bin/sh\n{script}\n")
        (tmp_path / name).chmod(0o755)
    monkeypatch.setenv("PATH", f"{tmp_path}:{os.environ['PATH']}")
    engine = Engine(tmp_path)
    try:
        with pytest.raises(Failed, match=r"(?s)status 3.*failed to start daemon"):
            engine.start()
    finally:
        shutil.rmtree(engine.socket.parent)
