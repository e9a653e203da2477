"""`examples/document-pipeline`: its own tests, and its effects through faults and a rename.

The effects are counted outside Bessemer: at the model's stand-in, and by a trigger in PostgreSQL.
"""

import asyncio
import collections
import concurrent.futures
import importlib.util
import json
import shutil
import sys
import threading

import httpx
import pytest
from playwright.sync_api import expect

import bessemer
import psycopg
import rig
import uvicorn
from testkit import ROOT, execute, spawn, under_load, wait_until
from testkit.databases import Postgres
from testkit.ports import free_ports, port_is_free
from worker_command_support import WorkerTest

EXAMPLE = ROOT / "examples/document-pipeline"
RECORD_WRITES = """
CREATE TABLE writes (name text, version int, state text);
CREATE FUNCTION record() RETURNS trigger LANGUAGE plpgsql AS
  'BEGIN INSERT INTO writes VALUES (NEW.name, NEW.version, NEW.state); RETURN NEW; END';
CREATE TRIGGER record AFTER INSERT OR UPDATE ON documents FOR EACH ROW EXECUTE FUNCTION record();
"""
PARTS, HELD = 6, 3


@pytest.mark.nightly("long-sdks")
def test_its_own_tests_pass_without_a_cluster():
    environment = {"PYTHONPATH": str(ROOT / "sdk/python/src"), "BESSEMER_URL": "http://127.0.0.1:1"}
    plugins = ["--disable-plugin-autoload", "-pbessemer.pytest_plugin", "-pno:cacheprovider"]
    command = [sys.executable, "-m", "pytest", *plugins]
    assert "8 passed" in execute(*command, cwd=EXAMPLE, env=environment, timeout=200).stdout


class Model:
    """The example's stand-in. It counts each text, and pauses the summaries in `held`."""

    def __init__(self):
        spec = importlib.util.spec_from_file_location("stand_in", EXAMPLE / "stand_in.py")
        module = importlib.util.module_from_spec(spec)
        spec.loader.exec_module(module)
        self.generate, module.generate = module.generate, self.generate_held
        module.app.middleware("http")(self.count)
        self.summarized, self.batches, self.held = collections.Counter(), [], set()
        self.port = free_ports(1)
        self.server = uvicorn.Server(uvicorn.Config(module.app, port=self.port, log_level="error"))
        self.thread = threading.Thread(target=self.server.run, daemon=True)

    def __enter__(self):
        self.thread.start()
        wait_until("the model listens", 30, lambda: self.server.started)
        return self

    def __exit__(self, *_):
        self.held.clear()
        self.server.should_exit = True
        self.thread.join(under_load(30))

    async def count(self, request, respond):
        body = await request.json()
        if "texts" in body:
            self.batches.append(body["texts"])
        else:
            self.summarized[body["text"]] += 1
        return await respond(request)

    async def generate_held(self, text):
        async for word in self.generate(text):
            yield word
            while text in self.held:
                await asyncio.sleep(0.05)


class Reader:
    """Follows an upload's events as the page does."""

    def __init__(self, url):
        self.url, self.items, self.replaced = url, [], 0

    def follow(self):
        with httpx.stream("GET", f"{self.url}/events", timeout=under_load(300)) as response:
            for line in response.raise_for_status().iter_lines():
                if line.startswith("data:"):
                    self.apply(event := json.loads(line.removeprefix("data:")))
        return event["state"]

    def apply(self, event):
        if event["kind"] == "item":
            self.items = [*self.items, event]
        elif event["kind"] == "restart":
            kept = [item for item in self.items if item["task_id"] != event["task_id"]]
            self.replaced += len(self.items) - len(kept)
            self.items = kept

    def text(self, part):
        return "".join(it["value"]["token"] for it in self.items if it["value"]["part"] == part)


def sentence(title, part):
    return f"Part {part} of {title}."


def paragraphs(title):
    return [f"{sentence(title, part)} More follows." for part in range(PARTS)]


@pytest.mark.nightly("document-pipeline")
class Faults(WorkerTest):
    @classmethod
    def launch(cls, owner):
        cls.owner = owner
        return owner.start_cluster(3)

    def setUp(self):
        super().setUp()
        self.readers = self.enterContext(concurrent.futures.ThreadPoolExecutor())
        postgres, self.model = self.enterContext(Postgres()), self.enterContext(Model())
        urls = [node.url for node in self.nodes]
        self.environment |= {
            "BESSEMER_URL": ",".join(urls),
            "DATABASE_URL": postgres.url("psycopg"),
            "LLM_URL": f"http://127.0.0.1:{self.model.port}",
        }
        self.client = bessemer.Client(urls, project=self.project, token=self.token, timeout=120)
        self.web_token = self.create_token("--client", "--allow=erase:*")["token"]
        self.check_out()
        self.execute(sys.executable, "db.py")
        self.database = self.enterContext(psycopg.connect(postgres.url(), autocommit=True))
        self.database.execute(RECORD_WRITES)
        # What the model and the database must have seen at the end.
        self.summarized, self.embedded = collections.Counter(), collections.Counter()
        self.writes = collections.Counter()

    def check_out(self):
        self.work = self.work / "release"
        shutil.copytree(EXAMPLE, self.work, ignore=shutil.ignore_patterns("__pycache__"))

    def start_worker(self):
        return self.start("--processes", "2", "--threads=4", f"--python={sys.executable}").ready()

    def start_web(self):
        port, log = free_ports(1), self.work / "web.log"
        command = ["env", "-C", self.work, sys.executable, "-m", "uvicorn", "web:app"]
        environment = self.environment | {"BESSEMER_TOKEN": self.web_token}
        web = spawn(*command, f"--port={port}", "--no-access-log", log=log, env=environment)
        self.addCleanup(lambda: print(log.read_text()))
        self.addCleanup(web.wait)
        self.addCleanup(web.kill)
        wait_until("the web process listens", 60, lambda: not port_is_free(port))
        self.web = f"http://127.0.0.1:{port}"

    def request(self, method, path, **options):
        return httpx.request(method, self.web + path, timeout=under_load(120), **options)

    def upload(self, name, parts, *states):
        """Uploads the parts, and expects their row to be written once with each state."""
        body = {"text": "\n\n".join(parts)}
        response = self.request("PUT", f"/customers/acme/documents/{name}", json=body)
        upload = response.raise_for_status().json()
        self.writes.update((name, upload["version"], state) for state in ("processing", *states))
        self.summarized.update(parts)
        self.embedded.update(parts if "review" in states else ())
        return "/uploads/{document}/{version}".format(**upload)

    def reaches(self, path, state):
        def check():
            row = self.request("GET", path).raise_for_status().json()
            self.assertIn(row["state"], ("processing", "review", state), row)
            return row if row["state"] == state else None

        return wait_until(f"{path} is {state}", 120, check, 0.2)

    def publish(self, path, title):
        summary = "\n".join(sentence(title, part) for part in range(PARTS))
        self.assertEqual(self.reaches(path, "review")["summary"], summary)
        self.request("POST", f"{path}/approve").raise_for_status()
        self.reaches(path, "published")

    def jobs(self, **filters):
        return list(bessemer.list_tasks(client=self.client, **filters))

    def hold(self, name, *states):
        """Uploads a document, and returns when only one summary is unfinished, and has begun."""
        held = paragraphs(name)[HELD]
        self.model.held.add(held)
        done = len(self.jobs(function="summarize", state="complete")) + PARTS - 1
        path = self.upload(name, paragraphs(name), *states)

        def has_only_one_left():
            return len(self.jobs(function="summarize", state="complete")) == done

        wait_until("the other parts are summarized", 120, has_only_one_left, 0.2)
        reader = Reader(self.web + path)
        ended = self.readers.submit(reader.follow)
        wait_until("the page shows the first word", 60, lambda: reader.text(HELD) == "Part")
        return path, reader, ended

    def check_page(self, reader, ended, title, replaced):
        self.assertEqual(ended.result(under_load(60)), "complete")
        shown = [reader.text(part) for part in range(PARTS)]
        self.assertEqual(shown, [sentence(title, part) for part in range(PARTS)])
        self.assertEqual(reader.replaced, replaced)

    def kill_the_worker(self):
        path, reader, ended = self.hold("worker", "review", "published")
        self.worker.process.kill()
        self.worker.process.wait()
        self.worker = self.start_worker()
        self.model.held.clear()
        self.publish(path, "worker")
        self.check_page(reader, ended, "worker", replaced=1)
        self.summarized[paragraphs("worker")[HELD]] += 1

    def kill_the_leader(self):
        path, reader, ended = self.hold("leader", "review", "published")
        leader = self.leader()
        self.owner.launcher.kill(leader.id)
        self.model.held.clear()
        during = self.upload("election", paragraphs("election"), "review", "published")
        self.publish(path, "leader")
        self.publish(during, "election")
        self.check_page(reader, ended, "leader", replaced=0)
        self.owner.launcher.start_nodes(leader.id)

    def supersede_a_running_job(self):
        _, _, ended = self.hold("draft")
        path = self.upload("draft", paragraphs("the final text"), "review", "published")
        self.assertEqual(ended.result(under_load(60)), "cancelled")
        self.model.held.clear()
        self.publish(path, "the final text")

    def rename_the_function(self):
        self.check_out()
        for file in self.work / "jobs.py", self.work / "web.py":
            source = file.read_text().replace("ingest", "process")
            file.write_text(source.replace(")\ndef process", ', aliases=["ingest"])\ndef process'))
        old, self.worker = self.worker, self.start_worker()
        self.start_web()
        self.assertEqual(old.stop(), 0)

    def test_the_page_shows_the_summary_as_text_and_approves_it(self):
        self.addCleanup(rig.stop)
        page = self.enterContext(rig.new_context()).new_page()
        self.start_worker()
        self.start_web()
        page.goto(self.web)
        self.model.held.add("<b>Ore</b> melts. Slowly.")
        page.get_by_label("Document").fill("<b>Ore</b> melts. Slowly.\n\nAir burns. Quickly.")
        page.get_by_role("button", name="Upload").click()
        wait = {"timeout": under_load(60) * 1000}
        expect(page.get_by_role("log")).to_have_text("<b>Ore</b>\nAir burns.", **wait)
        expect(page.get_by_role("button", name="Approve")).to_be_disabled()
        self.model.held.clear()
        expect(page.get_by_role("status")).to_have_text("Ready for review", **wait)
        page.get_by_role("button", name="Approve").click()
        expect(page.get_by_role("status")).to_have_text("complete", **wait)
        expect(page.get_by_role("log")).to_have_text("<b>Ore</b> melts.\nAir burns.")
        states = self.database.execute("SELECT state FROM documents").fetchall()
        self.assertEqual(states, [("published",)])

    def test_each_effect_happens_once_except_the_request_of_the_killed_worker(self):
        self.worker = self.start_worker()
        self.start_web()
        # These jobs wait for their approval through all of the faults.
        ends = {"approved": ["published"], "cancelled": ["cancelled"], "replaced": [], "erased": []}
        waiting = {it: self.upload(it, paragraphs(it), "review", *end) for it, end in ends.items()}
        for path in waiting.values():
            self.reaches(path, "review")
        wait_until("they are suspended", 60, lambda: len(self.jobs(state="suspended")) == 4, 0.2)

        self.kill_the_worker()
        self.kill_the_leader()
        self.supersede_a_running_job()
        self.rename_the_function()

        self.publish(waiting["approved"], "approved")
        self.request("POST", f"{waiting['cancelled']}/cancel").raise_for_status()
        self.reaches(waiting["cancelled"], "cancelled")
        self.publish(self.upload("replaced", paragraphs("v2"), "review", "published"), "v2")
        cancelled = self.jobs(function="ingest", state="cancelled")
        self.assertEqual([job.get("superseded", False) for job in cancelled].count(True), 2)
        refused = self.upload("refused", ["This is forbidden."], "failed")
        self.assertIn("status 400", self.reaches(refused, "failed")["error"])
        self.reaches(self.upload("throttled", ["A busy day."], "review"), "review")
        self.summarized["A busy day."] += 1

        def is_outbox_empty():
            return not self.database.execute("SELECT id FROM bessemer_outbox").fetchall()

        wait_until("the outbox is empty", 60, is_outbox_empty)
        self.request("DELETE", "/customers/acme").raise_for_status()
        self.assertEqual(self.jobs(key="acme"), [])
        self.assertEqual(self.ok(self.call("GET", f"{self.v1}/tasks"))["tasks"], [])
        self.assertEqual(self.database.execute("SELECT id FROM documents").fetchall(), [])

        embedded = collections.Counter(text for batch in self.model.batches for text in batch)
        writes = collections.Counter(self.database.execute("SELECT * FROM writes").fetchall())
        self.assertEqual(self.model.summarized, self.summarized)
        self.assertEqual(embedded, self.embedded)
        self.assertEqual(writes, self.writes)
        self.assertLess(len(self.model.batches), embedded.total() / 2)
        print(
            f"{self.summarized.total()} summaries, {embedded.total()} embeddings in "
            f"{len(self.model.batches)} requests, and {writes.total()} writes"
        )
