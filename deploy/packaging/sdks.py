"""The packages for pip and npm: both SDKs, and a wheel that installs the Linux binary."""

import base64
import hashlib
import pathlib
import platform
import shutil
import sys
import tempfile
import time
import zipfile

from release import LEGAL_FILES, ROOT, Release, run

# No dependency on the SDK: nothing is published, so pip could resolve its name to another project.
METADATA = """\
Metadata-Version: 2.1
Name: bessemer-server
Version: {version}
Summary: The bessemer program: node, runner and command line client
License: Apache-2.0
"""
WHEEL = "Wheel-Version: 1.0\nGenerator: bessemer\nRoot-Is-Purelib: false\nTag: {tag}\n"
# 1980-01-01, the earliest time in a zip.
ZIP_TIME_MIN = 315532800
LEFTOVERS = shutil.ignore_patterns("__pycache__", "*.egg-info", "build", "node_modules", ".venv")


def build(release: Release, prefix: pathlib.Path, out: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        # A copy has the same modes in every checkout, and keeps build files out of it.
        sdk = pathlib.Path(temporary, "sdk")
        shutil.copytree(ROOT / "sdk", sdk, ignore=LEFTOVERS, copy_function=shutil.copyfile)
        sdk_wheel(release, sdk / "python", out)
        npm = ["npm", "pack", "--offline", "--no-update-notifier", "--pack-destination"]
        run(*npm, out, cwd=sdk / "node")
    for suffix, source in [("-py3-none-any.whl", "sdk/python"), (".tgz", "sdk/node")]:
        if not (out / f"bessemer-{release.version}{suffix}").exists():
            raise ValueError(f"the version of {source} is not {release.version}, as in Cargo.toml")
    server_wheel(release, prefix, out)


def sdk_wheel(release: Release, source: pathlib.Path, out: pathlib.Path) -> None:
    pip = [sys.executable, "-m", "pip", "wheel", "--no-deps", "--wheel-dir"]
    run(*pip, out, source, env={"SOURCE_DATE_EPOCH": str(release.time)})


def platform_tag(release: Release) -> str:
    """Names this machine's glibc version, which its distribution's cross libraries have too.

    The binary's own glibc symbols may be older, but the tag also promises a libstdc++ of that age.
    """
    major, minor = platform.libc_ver()[1].split(".")[:2]
    return f"manylinux_{major}_{minor}_{release.machine}"


def record_line(path: str, data: bytes) -> str:
    digest = base64.urlsafe_b64encode(hashlib.sha256(data).digest()).rstrip(b"=").decode()
    return f"{path},sha256={digest},{len(data)}\n"


def server_wheel(release: Release, prefix: pathlib.Path, out: pathlib.Path) -> None:
    name, tag = f"bessemer_server-{release.version}", f"py3-none-{platform_tag(release)}"
    program, info = f"{name}.data/scripts/bessemer", f"{name}.dist-info"
    files = {
        program: (prefix / "bin/bessemer").read_bytes(),
        f"{info}/METADATA": METADATA.format(version=release.version).encode(),
        f"{info}/WHEEL": WHEEL.format(tag=tag).encode(),
    }
    for legal in LEGAL_FILES:
        files[f"{info}/licenses/{legal}"] = (prefix / "share/doc/bessemer" / legal).read_bytes()
    record = "".join(record_line(path, data) for path, data in files.items())
    files[f"{info}/RECORD"] = f"{record}{info}/RECORD,,\n".encode()
    with zipfile.ZipFile(out / f"{name}-{tag}.whl", "w") as wheel:
        for path, data in files.items():
            entry = zipfile.ZipInfo(path, time.gmtime(max(release.time, ZIP_TIME_MIN))[:6])
            entry.external_attr = (0o100755 if path == program else 0o100644) << 16
            wheel.writestr(entry, data, zipfile.ZIP_DEFLATED)
