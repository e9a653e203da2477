"""The license texts of the libraries in the binary, which a distribution must include."""

import json
import pathlib
import platform
import re

from release import run

LICENSE_FILE = re.compile(r"(licen[cs]e|copying|notice)([-._].*)?", re.IGNORECASE)
GLIBC = """\
GNU C Library (glibc), from Debian's package {package} {version}

{part} is statically linked with this library, which is covered by the
GNU Lesser General Public License, version 2.1 or later. Its unmodified source is Debian's source
package glibc, whose versions are all kept at https://snapshot.debian.org/package/glibc/.

You may modify the library and link Bessemer with your version. To do so, install your version on
the build machine, and build Bessemer from its source as docs/start/install.md describes.

"""
CROSS_GLIBC = {"x86_64": "libc6-amd64-cross", "aarch64": "libc6-arm64-cross"}


def glibc(program: str, machine: str) -> str:
    """The notice for the static C library, with its copyright statements and its license."""
    native = f"libc6:{run('dpkg', '--print-architecture').strip()}"
    package = native if machine == platform.machine() else CROSS_GLIBC[machine]
    version = run("dpkg-query", "--show", "--showformat=${Version}", package)
    part = "The shim inside this program" if program == "bessemer" else "This program"
    paths = ["/usr/share/doc/libc6/copyright", "/usr/share/common-licenses/LGPL-2.1"]
    texts = "\n".join(pathlib.Path(path).read_text() for path in paths)
    return GLIBC.format(package=package, version=version, part=part) + texts


def linked_crates(program: str, target: str) -> set[str]:
    """`NAME vVERSION` of each crate that the package `program` links."""
    options = ["--locked", "-p", program, "--target", target]
    options += ["-e", "normal,no-proc-macro", "--prefix", "none"]
    return {" ".join(line.split()[:2]) for line in run("cargo", "tree", *options).splitlines()}


def collect(program: str = "bessemer", target: str | None = None) -> str:
    """Each crate with its license, then each distinct text once, with the crates that ship it."""
    host = target or run("rustc", "-vV").split("host: ")[1].split()[0]
    metadata = run("cargo", "metadata", "--locked", "--format-version=1", "--filter-platform", host)
    linked, summary = linked_crates(program, host), []
    texts: dict[str, list[str]] = {}
    for package in json.loads(metadata)["packages"]:
        name = f"{package['name']} v{package['version']}"
        if not package["source"] or name not in linked:
            continue
        summary.append(f"{name}: {package['license']}\n")
        directory = pathlib.Path(package["manifest_path"]).parent
        # The subdirectories are those of bundled C libraries, such as RocksDB.
        paths = (path for depth in ["*", "*/*", "*/*/*"] for path in directory.glob(depth))
        for path in sorted(paths):
            is_license = LICENSE_FILE.fullmatch(path.name) or path.parent.name == "LICENSES"
            if is_license and path.is_file():
                place = f"{name}: {path.relative_to(directory)}"
                texts.setdefault(path.read_text(errors="replace").strip(), []).append(place)
    sections = ["Libraries in the bessemer binary\n\n" + "".join(summary)]
    sections += ["\n".join(places) + f"\n\n{text}\n" for text, places in texts.items()]
    if host.endswith("-linux-gnu"):
        sections.append(glibc(program, host.split("-")[0]))
    return f"\n{'=' * 79}\n".join(sections)
