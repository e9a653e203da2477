"""Warm handlers as processes: the loaders, the life of instances, and handlers that misbehave."""

import json
import pathlib
import shutil
import signal
import uuid

import pytest

from testkit import ProjectTest, wait_until
from workers_support import package

# Runs the event as Python, so that one instance can show many behaviors.
APP = """
import asyncio, logging, os, socket, threading, time, uuid
from urllib.error import HTTPError
from urllib.request import Request, urlopen

INSTANCE, kept = uuid.uuid4().hex, []
print("imported")

def status(url, data=None, **headers):
    try:
        return urlopen(Request(url, data, headers), timeout=20).status
    except HTTPError as error:
        return error.code

def runtime(path, data=None, api=os.environ["AWS_LAMBDA_RUNTIME_API"]):
    return status(f"http://{api}/2018-06-01/runtime/invocation/{path}", data)

def masked(text):
    with socket.create_connection(os.environ["BESSEMER_MASK_ADDRESS"].split(":"), 20) as service:
        service.sendall((os.environ["BESSEMER_MASK_KEY"] + text).encode())
        service.shutdown(socket.SHUT_WR)
        return service.recv(99).decode()

def wait_for(path):
    while not os.path.exists(path):
        time.sleep(0.02)

def fail(text):
    raise ValueError(text)

def handler(event, context):
    return eval(event, {**globals(), "context": context})

async def other(event, context):
    await asyncio.sleep(0)
    return [INSTANCE, context.function_name, event]

def batch(event, context):
    first, *_ = event["Records"]
    print("started")
    wait_for(first["body"])
    return {"batchItemFailures": [{"itemIdentifier": first["messageId"]}]}
"""
# A stream works only on the loop that opened it.
CONNECTED = """
import asyncio, socket

loop, (near, far) = asyncio.new_event_loop(), socket.socketpair()
asyncio.set_event_loop(loop)
reader, writer = loop.run_until_complete(asyncio.open_connection(sock=near))

async def handler(event, context):
    far.send(event.encode())
    return await reader.read(9) == event.encode()

def blocking(event, context):
    return asyncio.run(asyncio.sleep(0, True))
"""


class HandlerTest(ProjectTest):
    def setUp(self):
        super().setUp()
        self.mark = f"MARK={uuid.uuid4().hex}"

    def upload(self, *options, name="app", handler="app.handler", source=APP, file="app.py"):
        if not (path := self.work / file).exists() or path.read_text() != source:
            path.write_text(source)
        options = ("--handler", handler, "--env", self.mark, *options)
        # Tests that share a project must not inherit each other's settings.
        self.bessemer("code", "upload", name, file, "--drop=secrets", "--drop=allow", *options)

    def upload_functions(self, files, *handlers):
        """Each gets a code package of its own name, with the same zip."""
        (self.work / "app.zip").write_bytes(package(files))
        for name in handlers:
            self.bessemer("code", "upload", name, "app.zip", "--handler", name)

    def submit(self, payload, code="app", **fields):
        tasks = {"tasks": [{"code": code, "payload": payload, **fields}]}
        return self.ok(self.call("POST", f"{self.v1}/tasks", tasks))["ids"][0]

    def result(self, task):
        self.assertEqual((found := self.ended(task))["state"], "complete", found)
        return json.loads(self.output("task", "result", task))

    def value(self, payload, code="app"):
        return self.result(self.submit(payload, code))

    def failure(self, payload, code="app"):
        found = self.ended(self.submit(payload, code))
        self.assertEqual(found["state"], "error", found)
        return found["message"]

    def start(self, payload):
        task = self.submit(f"print('started') or {payload}")
        wait_until("the task runs", 60, lambda: self.has_started(task))
        return task

    def has_started(self, task):
        return "started" in self.output("task", "logs", task)

    def processes(self):
        def is_marked(path):
            try:
                return self.mark.encode() in path.read_bytes()
            except OSError:
                return False

        paths = pathlib.Path("/proc").glob("[0-9]*/environ")
        return [path.parent.name for path in paths if is_marked(path)]


@pytest.mark.nightly("long-workers")
class Handlers(HandlerTest):
    @classmethod
    def launch(cls, owner):
        return cls.launch_dev({})

    @pytest.mark.quick
    def test_each_task_has_its_own_log_and_token(self):
        self.upload("--allow", "read:*")
        url = f"os.environ['BESSEMER_URL'] + '{self.v1}/queues'"
        first = self.submit("kept.append(context.token) or print(context.token, end='b')")
        self.assertEqual(self.log_of(first), "imported\n***b")
        tokens = "(kept[0], context.token)"
        second = self.submit(f"[status({url}, Authorization='Bearer ' + t) for t in {tokens}]")
        self.assertEqual((self.result(second), self.log_of(second)), ([401, 200], ""))
        third = self.submit("[os.environ.get(name) for name in ('TASK_ID', 'BESSEMER_TOKEN')]")
        self.assertEqual(self.result(third), [third, None])

    @pytest.mark.quick
    def test_an_exception_is_masked_and_keeps_the_instance_until_its_secret_changes(self):
        secret = f"{self.v1}/secrets/KEY"
        self.ok(self.call("PUT", secret, {"value": "hunter22"}))
        self.upload("--secret", "KEY")
        instance = self.value("INSTANCE")
        task = self.submit("fail(os.environ['KEY'] + ' and ' + context.token)")
        self.assertEqual(self.ended(task)["message"], "ValueError: *** and ***")
        self.assertRegex(self.output("task", "logs", task), r"^Traceback.*\n.*app\.py")
        self.assertEqual(self.value("INSTANCE"), instance)
        self.assertEqual(self.value("masked('key ' + os.environ['KEY'])"), "key ***")
        self.ok(self.call("PUT", secret, {"value": "rotated"}))
        self.assertEqual(self.value("os.environ['KEY']"), "rotated")

    def test_functions_of_one_package_share_an_instance_until_a_new_revision(self):
        self.upload()
        self.upload("--retries", "2", name="other", handler="app.other")
        instance = self.value("INSTANCE")
        self.assertEqual(self.value("", "other"), [instance, "other", {}])
        self.upload()
        self.assertNotEqual(self.value("INSTANCE"), instance)

    def test_functions_share_an_instance_only_if_they_have_the_same_root(self):
        names = ["top.a.handler", "b.handler", "top.b.handler", "a.handler"]
        self.upload_functions({"top/a.py": APP, "top/b.py": APP}, *names)
        probe = "[os.path.isdir('top'), os.environ['AWS_LAMBDA_LOG_STREAM_NAME']]"
        found = [self.value(probe, name) for name in names]
        self.assertEqual([has_top for has_top, _ in found], [True, False] * 2)
        self.assertEqual(found[:2], found[2:])

    def test_an_async_handler_runs_on_the_loop_of_its_import(self):
        names = ["one.blocking", "one.handler", "two.handler"]
        self.upload_functions({"one.py": CONNECTED, "two.py": CONNECTED}, *names)
        self.assertEqual([self.value("a", name) for name in names * 2], [True] * 6)

    def test_an_exit_a_timeout_and_a_cancellation_do_not_harm_the_next_task(self):
        self.upload()
        self.assertIn("exit code 0, the handler's process exited", self.failure("os._exit(0)"))
        late = self.submit("time.sleep(100)", timeout_ms=1000)
        self.assertEqual(self.ended(late)["state"], "timed_out")
        self.bessemer("task", "cancel", task := self.start("time.sleep(100)"))
        self.assertEqual(self.ended(task)["state"], "cancelled")
        self.assertEqual(self.value("1 + 1"), 2)
        self.assertEqual(len(self.processes()), 1)

    def test_wrong_responses_are_reported_on_their_own_task(self):
        self.upload()
        instance = self.value("INSTANCE")
        self.assertIn("has 100000000 bytes; the limit is 1024 KiB", self.failure("b'x' * 10**8"))
        self.assertEqual(len(self.value("'x' * 262142")), 262142)
        self.assertIn("not JSON serializable", self.failure("object()"))
        twice = self.submit("runtime(context.aws_request_id + '/response', b'7')")
        self.assertEqual(self.result(twice), 7)
        self.assertIn("second response", self.log_of(twice))
        wrong = self.submit("runtime('other/response', b'7')")
        self.assertEqual(self.result(wrong), 400)
        self.assertIn("another request id", self.log_of(wrong))
        last = self.submit("INSTANCE")
        self.assertEqual((self.result(last), self.log_of(last)), (instance, ""))
        self.assertIn("without responding", self.failure("runtime('next')"))

    def test_output_between_tasks_is_marked_and_bounded(self):
        self.upload()
        go, done = self.work / "go", self.work / "done"
        late = f"lambda: [wait_for('{go}'), print('x' * 10**6), os.mkdir('{done}')]"
        self.value(f"threading.Thread(target={late}).start()")
        go.touch()
        wait_until("the thread has printed", 60, done.exists)
        lines = self.log_of(self.submit("print('own')")).splitlines()
        self.assertIn("between tasks", lines[0])
        self.assertEqual(lines[1:], ["x" * 4096, "[bessemer] This task starts here.", "own"])

    @pytest.mark.quick
    def test_a_failed_start_names_its_cause(self):
        self.upload(source="import missing_module")
        cause = "ModuleNotFoundError: No module named 'missing_module' (at startup)"
        for _ in range(2):
            self.assertEqual(self.failure(""), cause)
        self.put_code("plain", "echo hello", warm=True)
        self.assertIn("before it asked the Runtime API", self.failure("", "plain"))

    @pytest.mark.quick
    def test_node_modules_of_both_kinds(self):
        if not shutil.which("node"):
            self.skipTest("node is not installed")
        body = "if (e.fail) throw new RangeError('no'); console.log('x'.repeat(200000));"
        for file, source in {
            "app.mjs": f"export const handler = async (e) => {{ {body} return ++n; }};",
            "app.js": f"exports.handler = (e, c, done) => {{ {body} done(null, ++n); }};",
        }.items():
            self.upload(file=file, source=f"let n = 0; {source}")
            self.assertEqual(len(self.log_of(self.submit(""))), 200001)
            self.assertEqual(self.failure('{"fail": 1}'), "RangeError: no")
            self.assertEqual(self.value(""), 2)

    def test_node_callbacks_behind_a_wrapper_and_errors_of_earlier_tasks(self):
        if not shutil.which("node"):
            self.skipTest("node is not installed")
        source = "let go; const h = (e, c, done) => eval(e); exports.handler = (...a) => h(...a);"
        self.upload(file="app.js", source=source)
        for call in ("void setTimeout(done", "setTimeout(done", "void setTimeout(c.fail"):
            self.assertEqual(self.failure(f"{call}, 5, 'down')"), "Error: down")
        self.assertEqual(self.log_of(self.submit("void setTimeout(console.log, 5, 'a')")), "a\n")
        self.assertEqual(self.value("new Promise((r) => { go = r }).then(() => late), 1"), 1)
        task = self.submit("go(), void setTimeout(done, 5, null, 2)")
        self.assertEqual(self.result(task), 2)
        self.assertIn("An earlier task caused", self.log_of(task))
        self.assertEqual(self.value("typeof go"), "undefined")
        self.assertIn("own is not defined", self.failure("void setTimeout(() => own)"))

    def test_python_has_an_event_loop_and_a_log_handler_in_every_task(self):
        self.upload()
        loop = self.value("[id(asyncio.get_event_loop()), asyncio.run(asyncio.sleep(0))][0]")
        self.assertEqual(self.value("id(asyncio.get_event_loop())"), loop)
        self.value("logging.getLogger('lib').addHandler(logging.NullHandler())")
        warn = "logging.getLogger('lib').warning('w')"
        self.assertEqual(self.log_of(self.submit(warn)), "WARNING:lib:w\n")
        own = self.submit(f"logging.basicConfig(format='> %(message)s') or {warn}")
        self.assertEqual(self.log_of(own), "> w\n")

    def test_unusual_python_errors_name_their_cause(self):
        self.upload()
        cancelled = self.failure("exec('raise asyncio.CancelledError')")
        self.assertEqual(cancelled, "CancelledError")
        self.assertEqual(self.failure("fail(chr(0xDCFF))"), r"ValueError: \udcff")
        self.assertIn("not JSON serializable", self.failure("object()"))

    def test_an_event_larger_than_the_socket_buffer_arrives_whole(self):
        self.upload(source="def handler(event, context): return len(event)")
        self.assertEqual(int(self.output("code", "invoke", "app", "-", stdin="\1" * 10**6)), 10**6)


@pytest.mark.slow
class Limits(HandlerTest):
    config = {
        "runner_slots": 1,
        "handler_instances_max": 2,
        "handler_tasks_max": 6,
        "task_memory_bytes_max": 128 << 20,
    }

    def test_instances_are_bounded_and_recycled(self):
        self.upload()
        instances = [self.value("INSTANCE") for _ in range(7)]
        self.assertEqual([instances.index(one) for one in instances], [0] * 6 + [6])
        for name in "ab":
            self.upload("--env", f"NAME={name}", name=name)
            self.value("INSTANCE", name)
        wait_until("the oldest is stopped", 30, lambda: len(self.processes()) == 2)
        self.assertNotIn(self.value("INSTANCE"), instances)

    @pytest.mark.nightly("long-workers")
    @pytest.mark.root
    def test_a_leaking_instance_is_replaced_before_it_fails_a_task(self):
        self.upload()
        logs = [self.log_of(self.submit("kept.append(b'x' * (30 << 20))")) for _ in range(6)]
        self.assertIn("may leak memory", "".join(logs))
        self.assertIn("memory limit of 128 MiB", self.failure("len(b'x' * (200 << 20))"))
        self.assertEqual(self.value("1 + 1"), 2)

    @pytest.mark.nightly("long-workers")
    def test_an_import_that_hangs_fails_its_task(self):
        self.upload(source="import time; time.sleep(100)")
        found = self.ended(self.submit("", timeout_ms=1000))
        self.assertIn("did not start within 10 s", found["message"])


@pytest.mark.root
class TaskUser(HandlerTest):
    config = {"task_user": "nobody"}

    def test_another_task_of_the_same_user_cannot_use_the_api(self):
        self.upload()
        self.upload("--env", "A=1", name="neighbor")
        instance, api = self.value("[INSTANCE, os.environ['AWS_LAMBDA_RUNTIME_API']]")
        self.assertEqual(self.value(f"runtime('next', api='{api}')", "neighbor"), 403)
        self.assertEqual(self.value("INSTANCE"), instance)


@pytest.mark.slow
class Restarts(HandlerTest):
    def test_a_busy_instance_survives_its_runner_and_an_idle_one_does_not(self):
        self.cli("cluster", "settings", "--lease-ms", "60000", status=0)
        self.upload()
        instance = self.value("INSTANCE")
        running = self.start(f"wait_for('{self.work}/after') or INSTANCE")
        ending = self.start(f"wait_for('{self.work}/during') or 7")
        self.value("INSTANCE")
        self.node.kill()
        (self.work / "during").touch()
        wait_until("only the busy instance is left", 30, lambda: len(self.processes()) == 1)
        self.node.start()
        self.wait_ready()
        self.assertEqual(self.result(ending), 7)
        (self.work / "after").touch()
        self.assertEqual((self.result(running), self.log_of(running)), (instance, "started\n"))
        self.assertEqual([len(self.ended(one)["attempts"]) for one in (running, ending)], [1, 1])
        wait_until("no instance is left", 30, lambda: not self.processes())

    def test_an_adopted_batch_fails_only_its_listed_messages(self):
        def get(path):
            return self.ok(self.call("GET", self.v1 + path))

        self.cli("cluster", "settings", "--lease-ms", "60000", status=0)
        self.upload(handler="app.batch")
        during, after = self.work / "during", self.work / "after"
        self.bessemer("queue", "post", "q", during, "a", after, "b")
        dead = "--dead-letter-queue d --max-reservations 1"
        self.bessemer(*f"queue create q --worker app --batch 2 {dead}".split())
        wait_until("two tasks", 60, lambda: len(get("/tasks")["tasks"]) == 2)
        tasks = [task["id"] for task in get("/tasks")["tasks"]]
        wait_until("both run", 60, lambda: all(map(self.has_started, tasks)))
        self.node.kill()
        during.touch()
        wait_until("one has ended", 30, lambda: len(self.processes()) == 1)
        self.node.start()
        self.wait_ready()
        wait_until("its report", 60, lambda: get("/queues/q")["size"] == 2)
        after.touch()
        for task in map(self.ended, tasks):
            self.assertEqual((task["state"], len(task["attempts"])), ("complete", 1))
            self.assertEqual(task["batch"], {"messages": 2, "failed": 1})
        wait_until("an empty queue", 60, lambda: get("/queues/q")["size"] == 0)
        bodies = [one["body"] for one in get("/queues/d/messages?count=9")["messages"]]
        self.assertEqual(bodies, [str(during), str(after)])
        self.assertEqual(get("/queues/q")["activity"]["acked"], 2)


@pytest.mark.slow
class Expiry(HandlerTest):
    config = {"handler_idle_ms_max": 1000}

    @pytest.mark.nightly("long-workers")
    def test_an_idle_instance_is_stopped(self):
        self.upload()
        self.value("INSTANCE")
        wait_until("no instance is left", 60, lambda: not self.processes())

    def test_a_standby_instance_dies_with_the_lease(self):
        self.upload("--warm-min", "1")
        self.value("INSTANCE")
        self.node.process.send_signal(signal.SIGSTOP)
        try:
            self.assertTrue(self.processes())
            wait_until("no instance is left", 60, lambda: not self.processes())
        finally:
            self.node.process.send_signal(signal.SIGCONT)
        wait_until("it is replaced", 60, self.processes)
