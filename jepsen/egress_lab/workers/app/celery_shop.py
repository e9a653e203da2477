"""A Celery application."""

import socket

import bessemer.celery
from celery import Celery

app = Celery("shop")
bessemer.celery.install(app)


def source() -> str:
    with socket.create_connection(("198.51.100.10", 70)) as connection:
        return connection.recv(99).decode()


app.task(name="source")(source)
