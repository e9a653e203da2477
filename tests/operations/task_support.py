"""A node, and optionally a remote runner, for tests of what tasks can see and reach."""

import json
import os
import pathlib
import subprocess

from testkit import (
    ADMIN_TOKEN,
    temporary_directory,
    toml_value,
    wait_until,
)

RUNNER_TOKEN = "operations-test-runner-token"
SECRET = "s3cr3t-value"
# Waits until the test calls `release`.
PAUSE = 'until [ -e "$TASK_DIR/go" ]; do sleep 0.05; done'


class OwnNode:
    """Mixed into a `ProjectTest` whose tests each `configure` and `start` a node.

    Everything in `self.public` is readable by all users, as a careless operator leaves it.
    """

    @classmethod
    def setUpClass(cls) -> None:
        """The class shares no node."""

    def setUp(self) -> None:
        """`start` creates the project."""

    def configure(self, **config: object) -> None:
        (self.node,) = self.create_nodes(1)
        # Outside /tmp, which an isolated task never sees.
        parent = "/var/lib" if os.geteuid() == 0 else None
        self.public = self.directory = self.enterContext(temporary_directory(parent))
        self.public.chmod(0o755)
        self.addCleanup(self.node.stop)
        self.node.directory = self.public
        self.data = self.public / "data"
        del self.node.config["admin_token"]
        self.node.config.update(
            data_dir=str(self.data),
            admin_token_file=self.write("admin.token", ADMIN_TOKEN),
            encryption_key_file=self.write("keys", "ab" * 32),
            runner_tokens_file=self.write("runner.token", RUNNER_TOKEN),
            **config,
        )

    def write(self, name: str, text: str) -> str:
        path = self.public / name
        path.write_text(text)
        path.chmod(0o644)
        return str(path)

    def start(self) -> None:
        self.node.start()
        self.wait_ready()
        self.use_project("p")

    def start_runner(self, env: dict[str, str] | None = None, **config: object) -> subprocess.Popen:
        self.data = self.public / "runner-data"
        config = {
            "nodes": [self.node.http],
            "token_file": str(self.public / "runner.token"),
            "data_dir": str(self.data),
            "name": "remote",
            **config,
        }
        text = "".join(f"{key} = {toml_value(value)}\n" for key, value in config.items())
        return self.spawn_runner(env, config=self.write("runner.toml", text))

    def issue_certificate(self, name: str) -> None:
        """Makes the node serve TLS, and clear text for the test itself. `name` is a SAN."""
        new = ["openssl", "req", "-x509", "-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256"]
        authority = "-subj /CN=ca -keyout ca.key -out ca.pem -addext keyUsage=keyCertSign"
        server = (
            "-subj /CN=node -keyout node.key -out node.pem -CA ca.pem -CAkey ca.key "
            f"-addext basicConstraints=CA:FALSE -addext subjectAltName={name}"
        )
        for options in authority, server:
            command = [*new, "-nodes", *options.split()]
            subprocess.run(command, cwd=self.public, check=True, capture_output=True)
        self.node.config.update(
            tls_cert_file=str(self.public / "node.pem"),
            tls_key_file=str(self.public / "node.key"),
            tls_ca_file=str(self.public / "ca.pem"),
            tls_allow_plaintext=True,
        )

    def submit(self, command: str | None = None, *options: str) -> str:
        """Uploads `command` as a new revision, if there is one, and starts a task."""
        if command is not None:
            self.bessemer("code", "upload", "job", "--drop=env", "--command", command, *options)
        tasks = {"tasks": [{"code_name": "job"}]}
        created = self.ok(self.node.call("POST", "/2/projects/p/tasks", tasks, self.token))
        return created["tasks"][0]["id"]

    def log(self, task: str) -> str:
        body = self.node.call("GET", f"/v1/projects/p/tasks/{task}/log", token=self.token).body
        return body["text"] if isinstance(body, dict) and "text" in body else json.dumps(body)

    def wait_for_log(self, task: str, text: str) -> None:
        wait_until(f"the log is {text!r}", 60, lambda: self.log(task) == text)

    def release(self, task: str) -> None:
        (directory,) = self.data.glob(f"**/attempts/{task}-*/mnt/task")
        (directory / "go").touch()

    def finish(self, task: str, status: str = "complete") -> str:
        """Waits for the task to end with `status`, and returns its log."""
        self.ended(task)
        found = self.iron_task(task)
        self.assertEqual(found["status"], status, (found, self.log(task)))
        return self.log(task)

    def run_task(self, command: str | None = None, *options: str) -> str:
        return self.finish(self.submit(command, *options))

    def assert_nowhere(self, *values: str) -> None:
        """Searches the data, the logs and all command lines."""
        files = [path for path in self.public.rglob("*") if path.is_file()]
        for path in [*files, *pathlib.Path("/proc").glob("[0-9]*/cmdline")]:
            try:
                content = path.read_bytes()
            except (FileNotFoundError, ProcessLookupError):
                continue
            for value in values:
                self.assertFalse(value.encode() in content, path)
