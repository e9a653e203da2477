"""The SDK functions of the soak, which `bessemer worker` runs."""

import uuid

import bessemer


@bessemer.task
def upper(text: str) -> str:
    print(text)
    return text.upper()


def post_receipt() -> str:
    receipt = uuid.uuid4().hex
    bessemer.Queue("receipts").post(receipt)
    return receipt


@bessemer.task(allow=["post:receipts"])
def durable() -> list[object]:
    receipt = bessemer.step("receipt", post_receipt)
    bessemer.sleep("pause", "200ms")
    text = bessemer.wait_signal("text")
    return [receipt, *bessemer.wait_tasks("child", [upper.call(text)])]
