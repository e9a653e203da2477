"""Stand-ins for the services that take notifications, each with its service's published limits.

Each function takes a parsed body. It returns what a person would read, or raises `Refused`.
"""

import json
import re
from collections.abc import Callable
from typing import Any

from testkit.receiver import Reply, Request

Body = dict[str, Any]
ROUTING_KEY = "R0123456789abcdef0123456789abcde"


class Refused(Exception):
    """The service would respond with 400, or would not show the message."""


def require(condition: object, reason: str) -> None:
    if not condition:
        raise Refused(reason)


def check_fields(value: Body, required: str, optional: str = "") -> None:
    missing, unknown = set(required.split()) - set(value), set(value) - set(required.split())
    require(not missing, f"missing fields {sorted(missing)}")
    require(unknown <= set(optional.split()), f"unknown fields among {sorted(unknown)}")


def text_within(value: object, length_max: int) -> str:
    require(isinstance(value, str) and value.strip(), "no text")
    require(len(str(value).encode("utf-16-le")) <= 2 * length_max, "text too long")
    return str(value)


def slack(body: Body) -> str:
    """Returns `text`, which is all that Mattermost and Discord show of this format."""
    check_fields(body, "text", "blocks unfurl_links")
    require(len(body.get("blocks", [])) <= 50, "invalid_blocks")
    for block in body.get("blocks", []):
        for part in block["elements"] if block["type"] == "context" else [block["text"]]:
            text_within(part["text"], 3000)
    return text_within(body["text"], 2000)


def discord(body: Body) -> str:
    check_fields(body, "content", "allowed_mentions flags")
    require(body.get("allowed_mentions") == {"parse": []}, "mentions would be parsed")
    return text_within(body["content"], 2000)


def google_chat(body: Body) -> str:
    check_fields(body, "text")
    require(len(json.dumps(body, ensure_ascii=False).encode()) <= 32_000, "message too large")
    return text_within(body["text"], 4096)


def mattermost(body: Body) -> str:
    check_fields(body, "text", "username icon_url channel props attachments type")
    return text_within(body["text"], 4000)


def teams(body: Body) -> str:
    """A workflow posts the Adaptive Card of each attachment. Only a `TextRun` has no Markdown."""
    check_fields(body, "type attachments")
    require(body["type"] == "message" and len(body["attachments"]) == 1, "not one card")
    require(len(json.dumps(body, ensure_ascii=False).encode()) <= 28_000, "message too large")
    (attachment,) = body["attachments"]
    check_fields(attachment, "contentType contentUrl content")
    require(attachment["contentType"] == "application/vnd.microsoft.card.adaptive", "not a card")
    card, lines = attachment["content"], []
    check_fields(card, "type version body", "$schema")
    require((card["type"], card["version"]) == ("AdaptiveCard", "1.2"), "unknown card")
    for block in card["body"]:
        check_fields(block, "type inlines")
        require(block["type"] == "RichTextBlock", "unknown element")
        for run in block["inlines"]:
            check_fields(run, "type text", "weight color isSubtle selectAction")
            require(run["type"] == "TextRun", "unknown inline")
            require(run.get("color", "good") in ("accent", "attention", "good"), "unknown color")
            if action := run.get("selectAction"):
                check_fields(action, "type url")
                require(action["type"] == "Action.OpenUrl", "unknown action")
        lines.append("".join(run["text"] for run in block["inlines"]))
    return "\n".join(lines)


class PagerDuty:
    """Keeps the payloads of the open alerts, by their deduplication keys."""

    def __init__(self, key: str = ROUTING_KEY) -> None:
        self.key = key
        self.alerts: dict[str, Body] = {}

    def __call__(self, body: Body) -> str:
        check_fields(body, "routing_key event_action dedup_key", "payload client client_url links")
        require(body["routing_key"] == self.key, f"Invalid routing key {body['routing_key']}")
        key = text_within(body["dedup_key"], 255)
        if body["event_action"] == "resolve":
            self.alerts.pop(key, None)
            return "resolved"
        require(body["event_action"] == "trigger", "unknown action")
        payload = body.get("payload", {})
        optional = "timestamp component group class custom_details"
        check_fields(payload, "summary severity source", optional)
        require(payload["severity"] in ("critical", "error", "warning", "info"), "no such severity")
        require(all(re.match("https?://", link["href"]) for link in body.get("links", [])), "link")
        summary = text_within(payload["summary"], 1024)
        self.alerts[key] = payload
        return summary


class Service:
    """A step for `Receiver.script` that records what `show` returns, and why it refuses."""

    def __init__(self, show: Callable[[Body], str], status: int = 200) -> None:
        self.show, self.status = show, status
        self.shown: list[str] = []
        self.refusals: list[str] = []

    def __call__(self, request: Request) -> Reply:
        try:
            require(request.headers["Content-Type"] == "application/json", "not JSON")
            self.shown.append(self.show(json.loads(request.body)))
        except Refused as reason:
            self.refusals.append(str(reason))
            return Reply(400, body=str(reason).encode())
        return Reply(self.status)


def chat_services() -> dict[str, Service]:
    """By format, each with the status of its success."""
    return {
        "slack": Service(slack),
        "discord": Service(discord),
        "google_chat": Service(google_chat),
        "mattermost": Service(mattermost),
        "teams": Service(teams, 202),
    }
