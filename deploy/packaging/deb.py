"""The Debian package: debhelper with the files in `debian/`, over the staged files."""

import email.utils
import pathlib
import shutil
import tempfile

from release import ROOT, Release, run

CHANGELOG = """\
bessemer ({release.version}-1) stable; urgency=medium

  * Bessemer {release.version}, commit {release.commit}.

 -- Bessemer maintainers <bessemer@example.com>  {date}
"""


def build(release: Release, prefix: pathlib.Path, out: pathlib.Path) -> None:
    with tempfile.TemporaryDirectory() as temporary:
        source = pathlib.Path(temporary, "bessemer")
        shutil.copytree(ROOT / "deploy/packaging/debian", source / "debian")
        date = email.utils.formatdate(release.time).replace("-0000", "+0000")
        (source / "debian/changelog").write_text(CHANGELOG.format(release=release, date=date))

        share = pathlib.Path(shutil.copytree(prefix, source / "usr")) / "share"
        (share / "zsh/site-functions").rename(share / "zsh/vendor-completions")
        # The copyright file refers to Debian's copy.
        (share / "doc/bessemer/LICENSE").unlink()
        (source / "units").mkdir()
        for unit in share.glob("bessemer/systemd/*.service"):
            unit.rename(source / "units" / unit.name)

        # Not dpkg-buildpackage, which would also demand build-essential.
        env = {"SOURCE_DATE_EPOCH": str(release.time), "DEB_RULES_REQUIRES_ROOT": "no"}
        host = ["dpkg-architecture", "--host-type", f"{release.machine}-linux-gnu", "--command"]
        run(*host, "debian/rules", "binary", cwd=source, env=env)
        (package,) = source.parent.glob("*.deb")
        shutil.move(package, out)
