"""Public Celery applications run their jobs as docs/migrate/celery-applications.md says.

`./dev nightly celery-applications` installs each application in a virtual environment under
$CELERY_APPLICATIONS, and runs this file. The broker URLs name a Redis server that does not exist.
"""

import json
import os
import pathlib
import re
import shlex
import socket
import sqlite3
import subprocess
from contextlib import closing

import pytest

from testkit import ROOT, spawn, wait_until
from testkit.plugin import private_network
from worker_command_support import Worker, WorkerTest

pytestmark = pytest.mark.root

PAGE = ROOT / "docs/migrate/celery-applications.md"
JOBS = pathlib.Path(__file__).parent / "jobs"
BROKER, BACKEND = "redis://127.0.0.1:6379/0", "redis://127.0.0.1:6379/1"
# These settings replace the mail server and the Redis cache of a real installation.
DJANGO_SERVICES = """
EMAIL_BACKEND = "django.core.mail.backends.filebased.EmailBackend"
EMAIL_FILE_PATH = "mail"
CACHES = {"default": {"BACKEND": "django.core.cache.backends.locmem.LocMemCache"}}
"""


class Applications(WorkerTest):
    @classmethod
    def setUpClass(cls) -> None:
        # The node and the applications inherit this namespace, so they can reach only each other.
        cls.enterClassContext(private_network())
        super().setUpClass()

    def follow(self, name: str, settings: str = "", directory: str = ".") -> None:
        """Selects an application, and writes the page's settings file with `settings` added."""
        self.venv = pathlib.Path(os.environ["CELERY_APPLICATIONS"], name.lower())
        self.section = PAGE.read_text().split(f"\n## {name}\n")[1].split("\n## ")[0]
        [(file, text)] = re.findall(r"```python file: (\S+)\n(.*?)```", self.section, re.DOTALL)
        (self.work / "tasks.py").unlink()
        (self.work / directory).mkdir(exist_ok=True)
        (self.work / directory / file).write_text(text + settings)
        self.environment |= {
            "HOME": str(self.work),
            "PATH": f"{self.venv}/bin:{self.environment['PATH']}",
            "PYTHONPATH": f"{self.environment['PYTHONPATH']}:{self.work}",
        }

    def python(self, *arguments: object) -> str:
        return self.execute(self.venv / "bin/python", *arguments, timeout=900).stdout

    def start_worker(self) -> Worker:
        [arguments] = re.findall(r"^bessemer worker (.*)$", self.section, re.MULTILINE)
        return self.start(*shlex.split(arguments)).ready()

    def start_service(self, *command: str) -> subprocess.Popen[bytes]:
        log = self.tmp / f"{command[-1]}.log"
        process = spawn("env", "-C", self.work, *command, log=log, env=self.environment)
        self.addCleanup(lambda: print(log.read_text()))
        self.addCleanup(process.wait, 120)
        self.addCleanup(process.terminate)
        return process

    def rows(self, database: str, query: str) -> list[tuple[object, ...]]:
        with closing(sqlite3.connect(self.work / database, timeout=60)) as connection:
            return connection.execute(query).fetchall()

    def assert_completes(self, function: str, count: int = 1) -> None:
        """The cluster has exactly `count` tasks of the function, and each of them succeeds."""
        tasks = self.ok(self.call("GET", f"{self.v1}/tasks?code={function}"))["tasks"]
        self.assertEqual([self.ended(task["id"])["state"] for task in tasks], ["complete"] * count)

    def sent_mail(self) -> str:
        [file] = (self.work / "mail").iterdir()
        return file.read_text()

    def test_pretalx_migrates_and_sends_a_mail(self) -> None:
        self.follow("pretalx", DJANGO_SERVICES)
        self.environment |= {
            "DJANGO_SETTINGS_MODULE": "pretalx_settings",
            "PRETALX_DATA_DIR": str(self.work / "data"),
            "PRETALX_FILESYSTEM_STATIC": str(self.work / "static"),
            "PRETALX_REDIS_SESSIONS": "False",
            "PRETALX_CELERY_BROKER": BROKER,
            "PRETALX_CELERY_BACKEND": BACKEND,
        }
        self.python("-m", "pretalx", "migrate")
        self.assertEqual(self.python(JOBS / "pretalx_mail.py").splitlines()[-1], "1 waiting")

        worker = self.start_worker()
        self.assert_completes("pretalx.mail.send_draft")
        self.assertIn("Your talk is accepted", self.sent_mail())
        states = self.rows("data/db.sqlite3", "SELECT state FROM mail_queuedmail")
        self.assertEqual(states, [("sent",)])
        self.assertEqual(worker.stop(), 0)

    def test_pretix_resends_stuck_mail(self) -> None:
        self.follow("pretix", DJANGO_SERVICES)
        self.environment |= {
            "DJANGO_SETTINGS_MODULE": "pretix_settings",
            "PRETIX_CELERY_BROKER": BROKER,
            "PRETIX_CELERY_BACKEND": BACKEND,
        }
        self.python("-m", "pretix", "migrate")
        self.python(JOBS / "pretix_stuck_mail.py")

        worker = self.start_worker()
        periodic = "--tasks=pretix.base.services.mail.retry_stuck_queued_mails"
        self.assertNotIn("ERROR", self.python("-m", "pretix", "runperiodic", periodic))
        self.assert_completes("pretix.base.services.mail.mail_send_task")
        self.assertIn("Your ticket", self.sent_mail())
        states = self.rows("data/db.sqlite3", "SELECT status FROM pretixbase_outgoingmail")
        self.assertEqual(states, [("sent",)])
        self.assertEqual(worker.stop(), 0)

    def test_airflow_schedules_more_tasks_than_its_parallelism(self) -> None:
        self.follow("Airflow", directory="config")
        self.environment |= {
            "AIRFLOW_HOME": str(self.work),
            "AIRFLOW__CORE__EXECUTOR": "CeleryExecutor",
            "AIRFLOW__CORE__PARALLELISM": "2",
            "AIRFLOW__CORE__LOAD_EXAMPLES": "False",
            "AIRFLOW__CORE__DAGS_FOLDER": str(JOBS / "airflow_dags"),
            "AIRFLOW__CORE__EXECUTION_API_SERVER_URL": "http://127.0.0.1:8080/execution/",
            "AIRFLOW__API__HOST": "127.0.0.1",
            "AIRFLOW__API_AUTH__JWT_SECRET": "test" * 16,
            "AIRFLOW__METRICS__OTEL_ON": "False",
            "AIRFLOW__METRICS__STATSD_ON": "False",
            "AIRFLOW__TRACES__OTEL_ON": "False",
            "AIRFLOW__CELERY__BROKER_URL": BROKER,
            "AIRFLOW__CELERY__RESULT_BACKEND": BACKEND,
            # With two processes, the scheduler publishes from forks, as it does on larger machines.
            "AIRFLOW__CELERY__SYNC_PARALLELISM": "2",
            "AIRFLOW__CELERY__OPERATION_TIMEOUT": "30",
        }
        self.python("-m", "airflow", "db", "migrate")
        self.python("-m", "airflow", "dags", "reserialize")
        api = self.start_service("airflow", "api-server", "--apps=execution")
        worker = self.start_worker()

        def api_listens() -> bool:
            self.assertIsNone(api.poll())
            with socket.socket() as client:
                return client.connect_ex(("127.0.0.1", 8080)) == 0

        wait_until("Airflow's API server listens", 120, api_listens, pause_s=0.5)
        scheduler = self.start_service("airflow", "scheduler", "--skip-serve-logs")

        def ended_runs() -> list[tuple[object, ...]]:
            self.assertIsNone(scheduler.poll())
            return self.rows("airflow.db", "SELECT state FROM dag_run WHERE end_date IS NOT NULL")

        self.assertEqual(wait_until("the DAG ends", 180, ended_runs, pause_s=1), [("success",)])
        self.assert_completes("execute_workload", 5)
        self.assertEqual((self.work / "total").read_text(), "14")
        self.assertEqual(worker.stop(), 0)

    def test_superset_runs_an_asynchronous_query(self) -> None:
        self.follow("Superset", (JOBS / "superset_services.py").read_text())
        self.environment |= {"SUPERSET_HOME": str(self.work), "SCARF_ANALYTICS": "false"}
        self.python(self.venv / "bin/superset", "db", "upgrade")

        worker = self.start_worker()
        rows = self.python(JOBS / "superset_query.py").splitlines()[-1]
        self.assertEqual(json.loads(rows), [{"answer": 42}])
        self.assert_completes("sql_lab.get_sql_results")
        self.assertEqual(worker.stop(), 0)
