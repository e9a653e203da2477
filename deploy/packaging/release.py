"""What is being packaged, and helpers that all package formats share."""

import dataclasses
import gzip
import hashlib
import os
import pathlib
import platform
import re
import subprocess
import tarfile
import tomllib
from collections.abc import Iterable, Mapping
from typing import IO

ROOT = pathlib.Path(__file__).resolve().parents[2]
# In share/doc/bessemer. They accompany every copy of the binary.
LEGAL_FILES = ["LICENSE", "NOTICE", "THIRD-PARTY-LICENSES"]
# By `e_machine`, at offset 18 of an ELF file.
MACHINES = {b"\x3e\0": "x86_64", b"\xb7\0": "aarch64"}


def run(
    *command: str | pathlib.Path, cwd: pathlib.Path = ROOT, env: Mapping[str, str] | None = None
) -> str:
    """The command's standard output. Raises `CalledProcessError` if it fails."""
    environment = {**os.environ, **(env or {})}
    return subprocess.run(
        command, cwd=cwd, env=environment, check=True, capture_output=True, text=True, timeout=900
    ).stdout


def emulator(machine: str) -> list[str]:
    """The command prefix that runs a program for `machine`; empty for this machine."""
    if machine == platform.machine():
        return []
    return [f"qemu-{machine}", "-L", f"/usr/{machine}-linux-gnu"]


@dataclasses.dataclass(frozen=True)
class Release:
    version: str
    commit: str
    # Of every packaged file, in Unix seconds.
    time: int
    machine: str = platform.machine()

    @staticmethod
    def of(binary: pathlib.Path, machine: str = platform.machine()) -> "Release":
        """Raises `ValueError` unless `binary` is for `machine` and has this checkout's version."""
        with binary.open("rb") as file:
            actual = MACHINES.get(file.read(20)[18:], "another architecture")
        if actual != machine:
            raise ValueError(f"{binary} is for {actual}, not {machine}. Check --target")
        version, shown = source_version(), run(*emulator(machine), binary, "--version").strip()
        found = re.fullmatch(rf"bessemer {re.escape(version)} \(commit (\S+)\)", shown)
        if not found:
            raise ValueError(f"{binary} is {shown!r}, not bessemer {version}. Build it again")
        return Release(version, found[1], source_time(), machine)


def source_version() -> str:
    return str(tomllib.loads((ROOT / "Cargo.toml").read_text())["workspace"]["package"]["version"])


def source_time() -> int:
    if given := os.environ.get("SOURCE_DATE_EPOCH"):
        return int(given)
    if (ROOT / ".git").exists():
        return int(run("git", "log", "-1", "--format=%ct"))
    return int((ROOT / "Cargo.toml").stat().st_mtime)


def checksums(paths: Iterable[pathlib.Path], out: pathlib.Path) -> None:
    lines = []
    for path in sorted(paths):
        with path.open("rb") as file:
            lines.append(f"{hashlib.file_digest(file, 'sha256').hexdigest()}  {path.name}\n")
    out.write_text("".join(lines))


def write_tar(
    file: IO[bytes] | gzip.GzipFile,
    directory: pathlib.Path,
    time: int,
    owners: Mapping[str, int] | None = None,
) -> None:
    """Archives the contents of `directory`. Root owns all but the paths in `owners`."""

    def normalize(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        entry.uid = entry.gid = (owners or {}).get(entry.name, 0)
        entry.uname = entry.gname = ""
        entry.mtime = time
        return entry

    with tarfile.open(fileobj=file, mode="w") as archive:
        for path in sorted(directory.iterdir()):
            archive.add(path, path.name, filter=normalize)
