"""Charges for an order once, waits for a person's approval, and then ships or refunds it."""

from typing import Any

import bessemer


def charge(cents: int) -> str:
    # Give this key to the payment provider: a crash before the step is saved repeats the call.
    key = bessemer.step_key()
    print(f"charged {cents} cents")
    return f"payment-{key}"


def send_receipt(payment: str) -> None:
    if not bessemer.current().is_retry:
        raise ConnectionError("the mail server is down")
    print("sent the receipt")


def refund(payment: str) -> None:
    print("refunded")


@bessemer.task(retries=3)
def ship(item: str) -> str:
    return f"shipped {item}"


@bessemer.task(retries=5, retry_delay=0)
def fulfil(order: dict[str, Any]) -> list[str]:
    payment = bessemer.step("charge", charge, order["cents"])
    bessemer.step("receipt", send_receipt, payment)
    try:
        is_approved = bessemer.wait_signal("approved", timeout="3d") is True
    except bessemer.WaitTimeout:
        is_approved = False
    if not is_approved:
        bessemer.step("refund", refund, payment)
        return []
    bessemer.sleep("cool-off", "100ms")
    return bessemer.wait_tasks("ship", [ship.call(item) for item in order["items"]])
