"""Builds a task image from Debian packages, in `docker save` format, without a container engine.

`sh` has busybox and bash; `python` has Python 3 on a small Debian (it must be root, and needs
debootstrap). A node takes the file from its container_images_dir when a task needs the image.
"""

import argparse
import hashlib
import io
import json
import os
import pathlib
import platform
import re
import shutil
import subprocess
import sys
import tarfile
import tempfile

ARCHITECTURES = {"x86_64": "amd64", "aarch64": "arm64"}


def need(program, package):
    if not shutil.which(program):
        sys.exit(f"{program} is missing: apt-get install {package}")


def shell(root):
    """A static busybox, with a name for each of its programs, and this machine's bash."""
    need("busybox", "busybox-static")
    busybox = os.path.realpath(shutil.which("busybox"))
    if subprocess.run(["ldd", busybox], capture_output=True).returncode == 0:
        sys.exit("busybox is not statically linked: apt-get install busybox-static")
    for folder in ("bin", "etc", "home", "mnt", "tmp"):
        (root / folder).mkdir()
    shutil.copy(busybox, root / "bin/busybox")
    for name in subprocess.run([busybox, "--list"], capture_output=True, text=True, check=True).stdout.split():
        if name != "busybox":
            (root / "bin" / name).symlink_to("busybox")
    (root / "etc/passwd").write_text("root:x:0:0:root:/root:/bin/sh\n")
    (root / "etc/group").write_text("root:x:0:\n")
    need("bash", "bash")
    bash = shutil.which("bash")
    shutil.copy(bash, root / "bin/bash")
    for library in re.findall(r"(/\S+) \(", subprocess.run(["ldd", bash], capture_output=True, text=True).stdout):
        copy = root / library.lstrip("/")
        copy.parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(library, copy)


def python(root):
    """Debian as small as it comes, with Python 3."""
    need("debootstrap", "debootstrap")
    suite = next(line for line in pathlib.Path("/etc/os-release").read_text().splitlines()
                 if line.startswith("VERSION_CODENAME=")).split("=")[1]
    include = "--include=python3,ca-certificates"
    subprocess.run(["debootstrap", "--variant=minbase", include, suite, root], check=True, stdout=sys.stderr)
    for left in ("var/cache/apt/archives", "var/lib/apt/lists", "usr/share/doc", "usr/share/man"):
        shutil.rmtree(root / left, ignore_errors=True)


STACKS = {"sh": shell, "python": python}


def add(archive, name, data):
    entry = tarfile.TarInfo(name)
    entry.size = len(data)
    archive.addfile(entry, io.BytesIO(data))


def save(root, name, path):
    """Writes the files below `root` as an image with one layer."""
    with tempfile.TemporaryFile() as layer:
        with tarfile.open(fileobj=layer, mode="w") as files:
            files.add(root, ".")
        layer.seek(0)
        digest = hashlib.file_digest(layer, "sha256").hexdigest()
        config = {"architecture": ARCHITECTURES[platform.machine()], "os": "linux",
                  "config": {"Env": ["PATH=/usr/local/bin:/usr/bin:/bin", "LANG=C.UTF-8"]},
                  "rootfs": {"type": "layers", "diff_ids": [f"sha256:{digest}"]}}
        config = json.dumps(config).encode()
        config_name = hashlib.sha256(config).hexdigest() + ".json"
        manifest = [{"Config": config_name, "RepoTags": [name], "Layers": ["layer.tar"]}]
        with tarfile.open(path, "w") as archive:
            add(archive, config_name, config)
            add(archive, "manifest.json", json.dumps(manifest).encode())
            entry = tarfile.TarInfo("layer.tar")
            entry.size = layer.seek(0, os.SEEK_END)
            layer.seek(0)
            archive.addfile(entry, layer)


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("stack", choices=STACKS)
    parser.add_argument("--dir", type=pathlib.Path, required=True, help="output directory")
    options = parser.parse_args()
    options.dir.mkdir(parents=True, exist_ok=True)
    name = f"bessemer/{options.stack}:latest"
    # As the runner looks for it: what separates the parts of the name may not be in one of a file.
    path = options.dir / (name.replace("/", "_").replace(":", "_") + ".tar")
    with tempfile.TemporaryDirectory() as root:
        os.chmod(root, 0o755)
        STACKS[options.stack](pathlib.Path(root))
        save(root, name, path.with_suffix(".new"))
    path.with_suffix(".new").rename(path)
    print(path)


if __name__ == "__main__":
    main()
