"""`album` starts a `thumbnail` for each photo, and `publish` collects them."""

from __future__ import annotations

from typing import Any

import bessemer


@bessemer.task(retries=3)
def album(upload: dict[str, Any]) -> None:
    name, photos = upload["album"], upload["photos"]
    thumbnails = bessemer.group((thumbnail.call(photo) for photo in photos), name=name)
    thumbnails.then(publish, name, photos).submit()


@bessemer.task(retries=3, timeout=60, memory_mib=256)
def thumbnail(photo: str) -> str:
    """Stands in for resizing a photo and storing the copy."""
    if not photo.endswith(".jpg"):
        raise bessemer.PermanentError(f"unsupported format: {photo}")
    return f"/thumbnails/{photo}"


@bessemer.task(retries=3)
def publish(results: list[str | bessemer.TaskFailed], name: str, photos: list[str]) -> None:
    urls = {photos[index]: url for index, url in enumerate(results) if isinstance(url, str)}
    print(f"{name}: {len(urls)} of {len(photos)} thumbnails")
    for photo in photos:
        print(photo, urls.get(photo, "/placeholder.jpg"))
