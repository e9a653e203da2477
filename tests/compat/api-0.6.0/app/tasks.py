"""An application for the Python SDK."""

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


@bessemer.task(
    name="other-settings",
    codec="typed",
    retry_on=(OSError,),
    soft_timeout="30s",
    timeout="1m",
    instance_concurrency=4,
    on_abort="report",
    at_most_once=True,
    revision="latest",
    limit=bessemer.Limit("shared", max_concurrency=8, rate="100/s", key_rate="20/m"),
    max_unfinished=1000,
    keep_successes="1h",
    keep_failures="30d",
    disconnect_grace="5m",
)
def other_settings(*args: object) -> None:
    pass


@bessemer.task(
    name="batch-settings",
    batch=10,
    batch_wait="2s",
    aliases=["former-name"],
    limit=["shared", bessemer.Limit("tokens", rate="9000/m")],
    cpus=0.5,
    disk_mib=64,
    shm_mib=16,
    volumes=["media:/data"],
    devices=["gpu=1"],
)
def batch_settings(items: list[object]) -> None:
    pass


@every_setting.on_failure(retries=1)
def failed(error: bessemer.TaskFailed, *args: object) -> None:
    pass


@every_setting.on_cancel
def cancelled(error: bessemer.TaskFailed, *args: object) -> None:
    pass
