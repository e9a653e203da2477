"""The application of Celery's tests, for `bessemer worker`. See `suite_plugin.py`."""

import logging
import os
import pickle

import bessemer.celery
import redis
from celery import signals
from celery.contrib.testing.app import TestApp
from t.integration import tasks

REDIS = redis.Redis.from_url(os.environ["TEST_BROKER"], socket_timeout=None)
RECORDS = []
REQUEST_FIELDS = (
    "id task_name stamps stamped_headers errbacks replaced_task_nesting _Request__payload".split()
)

# With the default broker, memory://, the application would not use the cluster.
CONFIG = {"broker_url": os.environ["TEST_BROKER"], "result_extended": True}
app = TestApp(config=CONFIG, enable_logging=True, set_as_current=True)
bessemer.celery.install(app, results=True)
app.register_task(tasks.ClassBasedAutoRetryTask)


def forward(kind, value):
    """Returns when the test process has replayed it, and the log records before it."""
    events, RECORDS[:] = [*RECORDS, (kind, value)], []
    pipeline = REDIS.pipeline(transaction=False)
    pipeline.rpush("suite-events", pickle.dumps(events)).blpop("suite-replayed", 10).execute()


@signals.task_received.connect
def forward_request(request, **_):
    forward("received", {name: getattr(request, name) for name in REQUEST_FIELDS})


@signals.task_postrun.connect
def forward_success(task_id, state, **_):
    if state == "SUCCESS":
        forward("succeeded", task_id)


class ForwardLog(logging.Handler):
    def emit(self, record):
        fields = vars(record) | {"exc_info": None}
        if "data" not in fields:
            fields |= {"msg": record.getMessage(), "args": ()}
        if record.levelno > logging.INFO:
            forward("log", fields)
        else:
            RECORDS.append(("log", fields))


@signals.worker_process_init.connect
def forward_log(**_):
    logging.getLogger("celery").addHandler(ForwardLog())
