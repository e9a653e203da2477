"""Makes the packages of the small program for one target, and updates their checksums.

Every target gets a tarball. On Linux the program is static and includes the worker, and also gets a
wheel and npm packages. Those go into the folder `worker`, because the wheel installs the same
script as the server's, and `pip install packages/*.whl` must not select both.
"""

import argparse
import os
import pathlib
import shutil
import tempfile

import licenses
import npm
import wheels
from release import (
    ROOT,
    Release,
    checksums,
    exit_on_error,
    run,
    source_time,
    source_version,
    write_tar_gz,
)

SUMMARY = "The bessemer program without the server: worker and command line client"


def stage(binary: pathlib.Path, prefix: pathlib.Path, notices: str) -> None:
    doc = prefix / "share/doc/bessemer"
    for directory in [prefix / "bin", doc / "docs/start", doc / "deploy/compose"]:
        directory.mkdir(parents=True)
    shutil.copyfile(binary, prefix / "bin/bessemer")
    (prefix / "bin/bessemer").chmod(0o755)
    for name in ["LICENSE", "NOTICE", "docs/start/install.md", "deploy/compose/dev.yaml"]:
        shutil.copyfile(ROOT / name, doc / name)
    (doc / "THIRD-PARTY-LICENSES").write_text(notices)


def check_static(binary: pathlib.Path) -> None:
    if "INTERP" in run("readelf", "--program-headers", binary):
        raise ValueError(f"{binary} is not statically linked. Let ./dev package build it")


def build_linux(binary: pathlib.Path, target: str, prefix: pathlib.Path, out: pathlib.Path) -> None:
    """Stages the program below `prefix`, and writes the wheel and the npm packages to `out`."""
    check_static(binary)
    release = Release.of(binary, target.split("-")[0], ", client and worker")
    stage(binary, prefix, licenses.collect("bessemer-worker", target))
    out.mkdir(parents=True, exist_ok=True)
    systems = wheels.STATIC_SYSTEMS
    wheels.build(release, prefix, out, project="bessemer-worker", summary=SUMMARY, systems=systems)
    npm.build(release, prefix, out, SUMMARY)


def build(binary: pathlib.Path, target: str, out: pathlib.Path) -> None:
    system = "macos" if target.endswith("-darwin") else "linux"
    name = f"bessemer-client-{source_version()}-{system}-{target.split('-')[0]}"
    with tempfile.TemporaryDirectory() as temporary:
        prefix = pathlib.Path(temporary, name)
        if system == "linux":
            build_linux(binary, target, prefix, out / "worker")
        else:
            stage(binary, prefix, licenses.collect("bessemer-cli", target))
        out.mkdir(parents=True, exist_ok=True)
        write_tar_gz(out / f"{name}.tar.gz", prefix.parent, source_time())
    paths = sorted([*out.glob("bessemer-client-*.tar.gz"), *out.glob("worker/bessemer*")])
    checksums(paths, out / "SHA256SUMS-client")
    print(*paths, sep="\n")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=pathlib.Path, required=True)
    parser.add_argument("--target", required=True, help="Rust's name of the binary's platform")
    parser.add_argument("--out", type=pathlib.Path, required=True)
    options = parser.parse_args()
    os.umask(0o022)
    with exit_on_error():
        build(options.binary.absolute(), options.target, options.out.absolute())


if __name__ == "__main__":
    main()
