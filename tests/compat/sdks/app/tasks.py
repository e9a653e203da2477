"""An application for the Python SDK of 0.3.0 and later ones."""

import hashlib
import pathlib

import bessemer


def loaded_sdk() -> str:
    """The version of the SDK that is running, and the checksum of its source."""
    files = sorted(pathlib.Path(bessemer.__file__).parent.glob("*.py"))
    digest = hashlib.sha256(b"".join(file.read_bytes() for file in files)).hexdigest()
    return f"{bessemer.__version__} {digest}"


@bessemer.task
def start(number: int) -> str:
    bessemer.current().progress(50, "submitting")
    report.options(unique="once", label="child").submit(number, source="task")
    bessemer.group(double.call(one) for one in (1, -1, 3)).then(report, "group").submit()
    bessemer.Queue("jobs").post(number)
    return loaded_sdk()


@bessemer.task
def double(number: int) -> int:
    if number < 0:
        raise bessemer.PermanentError("negative")
    return 2 * number


@bessemer.task(retries=1)
async def report(value: object, source: str = "message") -> None:
    if isinstance(value, list):
        value = ["failed" if isinstance(one, bessemer.TaskFailed) else one for one in value]
    await bessemer.Queue("reports").apost([source, value, loaded_sdk()])


@bessemer.task(
    name="every-setting",
    retries=3,
    retry_delay="2s",
    retry_delay_max="1m",
    timeout=90,
    priority="high",
    pool="default",
    memory_mib=256,
    warm_min=0,
    max_concurrency=8,
    key_concurrency=2,
    rate="100/s",
    burst=10,
    key_rate="20/m",
    key_burst=5,
    secrets=["API_KEY"],
    allow=["post:audit"],
)
def every_setting(*args: object) -> None:
    pass
