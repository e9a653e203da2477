"""Makes the tarball of the client-only program for one target, and updates the checksums."""

import argparse
import gzip
import os
import pathlib
import shutil
import tempfile

import licenses
from release import ROOT, checksums, source_time, source_version, write_tar


def build(binary: pathlib.Path, target: str, out: pathlib.Path) -> None:
    system = "macos" if target.endswith("-darwin") else "linux"
    name = f"bessemer-client-{source_version()}-{system}-{target.split('-')[0]}"
    out.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as temporary:
        top = pathlib.Path(temporary, name)
        doc = top / "share/doc/bessemer"
        for directory in [top / "bin", doc / "docs"]:
            directory.mkdir(parents=True)
        shutil.copyfile(binary, top / "bin/bessemer")
        (top / "bin/bessemer").chmod(0o755)
        for file_name in ["LICENSE", "NOTICE", "docs/install.md"]:
            shutil.copyfile(ROOT / file_name, doc / file_name)
        (doc / "THIRD-PARTY-LICENSES").write_text(licenses.collect("bessemer-cli", target))
        path, time = out / f"{name}.tar.gz", source_time()
        with gzip.GzipFile(path, "wb", compresslevel=6, mtime=time) as file:
            write_tar(file, top.parent, time)
    checksums(out.glob("bessemer-client-*.tar.gz"), out / "SHA256SUMS-client")
    print(path)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", type=pathlib.Path, required=True)
    parser.add_argument("--target", required=True, help="Rust's name of the binary's platform")
    parser.add_argument("--out", type=pathlib.Path, required=True)
    options = parser.parse_args()
    os.umask(0o022)
    build(options.binary, options.target, options.out)


if __name__ == "__main__":
    main()
