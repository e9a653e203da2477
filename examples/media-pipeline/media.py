"""`convert` splits a video, transcodes its parts in parallel, and joins them."""

from __future__ import annotations

import shlex
import shutil
import subprocess
import tempfile
from pathlib import Path

import bessemer

DATA = Path("/data")


def ffmpeg(*inputs: str | Path, options: str, output: Path) -> None:
    """Writes under another name first, so that a lost attempt never leaves half of a file."""
    with tempfile.TemporaryDirectory(dir=output.parent, prefix=".partial-") as folder:
        partial = Path(folder, output.name)
        command = ["ffmpeg", "-nostdin", "-v", "error", *inputs, *shlex.split(options), partial]
        subprocess.run(command, check=True)
        for file in Path(folder).iterdir():
            file.replace(output.with_name(file.name))


@bessemer.task(cpus=1)
def generate(name: str) -> None:
    """Stands in for an upload: 24 seconds of a test picture and a tone."""
    picture = ["-f", "lavfi", "-i", "testsrc2=size=640x360:rate=25:duration=24"]
    tone = ["-f", "lavfi", "-i", "sine=duration=24"]
    ffmpeg(*picture, *tone, options="-c:v mpeg4 -b:v 10M -g 25 -c:a aac", output=DATA / name)


@bessemer.task
def convert(name: str) -> str:
    work = DATA / f"work-{bessemer.current().original_id}"
    parts = bessemer.step("split", split, DATA / name, work)
    encoded = bessemer.wait_tasks("transcode", [transcode.call(part) for part in parts])
    output = bessemer.step("join", join, DATA / name, encoded, work)
    shutil.rmtree(work, ignore_errors=True)
    return output


def split(source: Path, work: Path) -> list[str]:
    work.mkdir(exist_ok=True)
    options = "-an -c copy -f segment -segment_time 2 -reset_timestamps 1"
    ffmpeg("-i", source, options=options, output=work / "part-%04d.mkv")
    return sorted(str(part) for part in work.glob("part-*.mkv"))


@bessemer.task(cpus=1, memory_mib=512)
def transcode(part: str) -> str:
    output = Path(part).with_suffix(".mp4")
    ffmpeg("-i", part, options="-c:v libx264 -preset veryfast -threads 1", output=output)
    return str(output)


def join(source: Path, parts: list[str], work: Path) -> str:
    """Takes the sound from the source, because encoding it in parts would leave gaps."""
    listing, output = work / "parts.txt", source.with_name(f"{source.stem}-h264.mp4")
    listing.write_text("".join(f"file {Path(part).name}\n" for part in parts))
    inputs = ["-f", "concat", "-i", str(listing), "-i", str(source)]
    ffmpeg(*inputs, options="-map 0:v -map 1:a? -c:v copy -c:a aac", output=output)
    return str(output)
