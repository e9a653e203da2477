"""Makes each process of a worker sweep the project's outboxes."""

from django.apps import AppConfig
from django.conf import settings

from .._requests import observe_requests
from ._database import APP, aliases, shared_outbox


class OutboxConfig(AppConfig):  # type: ignore[misc]
    name = APP
    label = "bessemer_outbox"
    verbose_name = "Bessemer outbox"

    def ready(self) -> None:
        observe_requests()
        for alias in aliases() if getattr(settings, "BESSEMER_OUTBOX_SWEEP", True) else ():
            shared_outbox(alias)._enable_sweeper()
