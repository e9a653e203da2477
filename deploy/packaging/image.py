"""The container image, in `docker save` format. It needs no engine, registry or root.

Its base layer has this machine's Debian packages for the binary's libraries, BusyBox and the public
CA certificates. They are listed in /var/lib/dpkg/status.d, where vulnerability scanners look.
"""

import datetime
import hashlib
import json
import pathlib
import re
import shutil
import tempfile

from release import LEGAL_FILES, Release, run, write_tar

PACKAGES = ["libc6", "libgcc-s1", "libstdc++6", "busybox-static", "ca-certificates"]
LIBRARY = re.compile(r"/(usr/)?lib(64|/[^/]+)?/[^/]+\.so[.\d]*")
ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}
# Above the ids of a host's own users. Tasks without a user of their own have 65533.
UID = 65532
DATA_DIR = "var/lib/bessemer"
FILES = {
    "etc/passwd": "root:x:0:0:root:/root:/bin/sh\n"
    f"bessemer:x:{UID}:{UID}:Bessemer:/{DATA_DIR}:/bin/false\n"
    "nobody:x:65534:65534:nobody:/nonexistent:/bin/false\n",
    "etc/group": f"root:x:0:\nbessemer:x:{UID}:\nnogroup:x:65534:\n",
    "etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n",
}


def add(root: pathlib.Path, path: str | pathlib.Path) -> pathlib.Path:
    """Where `path` is below `root`, with its directory created."""
    target = root / str(path).lstrip("/")
    target.parent.mkdir(parents=True, exist_ok=True)
    return target


def add_package(root: pathlib.Path, name: str) -> None:
    """Its shared libraries, copyright and metadata."""
    qualified = f"{name}:{run('dpkg', '--print-architecture').strip()}"
    package = qualified if name.startswith("lib") else name
    for path in map(pathlib.Path, run("dpkg-query", "--listfiles", package).splitlines()):
        if LIBRARY.fullmatch(str(path)):
            shutil.copy(path, add(root, path), follow_symlinks=False)
    copyright_file = f"/usr/share/doc/{name}/copyright"
    # Slim Debian images keep this file, although they omit other documentation.
    shutil.copyfile(copyright_file, add(root, copyright_file))
    add(root, f"var/lib/dpkg/status.d/{name}").write_text(run("dpkg-query", "--status", package))


def base(root: pathlib.Path) -> None:
    for name in ["bin", "lib", "lib64"]:
        (root / "usr" / name).mkdir(parents=True)
        (root / name).symlink_to(f"usr/{name}")
    for name in PACKAGES:
        add_package(root, name)
    shutil.copy("/bin/busybox", root / "usr/bin")
    for name in set(run("/bin/busybox", "--list").split()) - {"busybox"}:
        (root / "usr/bin" / name).symlink_to("busybox")
    # Not the machine's bundle, which may include private CAs.
    authorities = sorted(pathlib.Path("/usr/share/ca-certificates/mozilla").glob("*.crt"))
    bundle = "".join(path.read_text() for path in authorities)
    add(root, "etc/ssl/certs/ca-certificates.crt").write_text(bundle)
    shutil.copyfile("/etc/os-release", root / "etc/os-release")
    for name, text in FILES.items():
        add(root, name).write_text(text)
    for name, mode in {"tmp": 0o1777, "mnt": 0o755, "etc/bessemer": 0o755, DATA_DIR: 0o700}.items():
        add(root, name).mkdir()
        (root / name).chmod(mode)


def program(root: pathlib.Path, prefix: pathlib.Path) -> None:
    for name in ["bin/bessemer", *(f"share/doc/bessemer/{name}" for name in LEGAL_FILES)]:
        shutil.copy(prefix / name, add(root, f"usr/{name}"))


def check_libraries(binary: pathlib.Path, root: pathlib.Path) -> None:
    for library in re.findall(r"(/\S+) \(0x", run("ldd", binary)):
        if not list(root.glob(f"usr/lib*/**/{pathlib.Path(library).name}")):
            raise ValueError(f"the image lacks {library}. Add its package in {__file__}")


def configuration(release: Release, digests: list[str]) -> dict[str, object]:
    labels = {
        "title": "Bessemer",
        "version": release.version,
        "revision": release.commit,
        "licenses": "Apache-2.0",
    }
    return {
        "architecture": ARCHITECTURES[release.machine],
        "os": "linux",
        "created": datetime.datetime.fromtimestamp(release.time, datetime.UTC).isoformat(),
        "config": {
            "User": f"{UID}:{UID}",
            "Env": ["PATH=/usr/local/bin:/usr/bin:/bin"],
            "Entrypoint": ["/usr/bin/bessemer"],
            "Cmd": ["--help"],
            "Labels": {f"org.opencontainers.image.{key}": text for key, text in labels.items()},
        },
        "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}" for digest in digests]},
    }


def build(release: Release, prefix: pathlib.Path, out: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        lower, upper, saved = (pathlib.Path(temporary, name) for name in ["0", "1", "saved"])
        base(lower)
        program(upper, prefix)
        check_libraries(prefix / "bin/bessemer", lower)
        layers, digests = [], []
        for root in [lower, upper]:
            layers.append(f"{root.name}/layer.tar")
            with add(saved, layers[-1]).open("w+b") as layer:
                write_tar(layer, root, release.time, {DATA_DIR: UID})
                layer.seek(0)
                digests.append(hashlib.file_digest(layer, "sha256").hexdigest())
        config = json.dumps(configuration(release, digests)).encode()
        config_name = f"{hashlib.sha256(config).hexdigest()}.json"
        (saved / config_name).write_bytes(config)
        tags = [f"bessemer:{release.version}"]
        manifest = [{"Config": config_name, "RepoTags": tags, "Layers": layers}]
        (saved / "manifest.json").write_text(json.dumps(manifest))
        with (out / f"bessemer-{release.version}-image.tar").open("wb") as file:
            write_tar(file, saved, release.time)
