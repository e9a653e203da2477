"""An application that knows nothing of egress. It connects once, when it is imported."""

import os
import time

import requests

import bessemer
import psycopg

CA = os.environ["PARTNER_CA"]
database = psycopg.connect(
    f"host=db.partner.test user=shop dbname=postgres sslmode=verify-full sslrootcert={CA}",
    autocommit=True,
)
database.execute("SELECT 1")


@bessemer.task
def charge(order: int, seconds: float = 0.1) -> list[str]:
    """Returns the sources that the API and the database have seen."""
    response = requests.get("https://api.partner.test/", verify=CA, timeout=3)
    response.raise_for_status()
    time.sleep(seconds)
    [(seen,)] = database.execute(
        "INSERT INTO ledger VALUES (%s) RETURNING host(inet_client_addr())", [order]
    )
    return [response.text, seen]
