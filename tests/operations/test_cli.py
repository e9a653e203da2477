"""The command line client: contexts, lists, project names, confirmation and error messages."""

import concurrent.futures
import json
import os
import pty
import subprocess

import pytest

from testkit import ADMIN_TOKEN, ProjectTest, bessemer


class CliTest(ProjectTest):
    def setUp(self):
        super().setUp()
        self.home = self.work
        self.file = self.home / "bessemer/contexts.toml"
        self.folders = {"XDG_CONFIG_HOME": str(self.home), "XDG_DATA_HOME": str(self.home)}
        self.access = ["--url", self.node.url, "--token", self.token, "--project", self.project]

    def bare(self, *arguments, status=0, stdin="", **variables):
        """Runs the client without any cluster in its environment."""
        return bessemer(*arguments, status=status, stdin=stdin, env=self.folders | variables)

    def on_terminal(self, *arguments, typed="", streams=("stdin", "stderr")):
        """Runs the client with `streams` on a pty. Returns its status and what the pty showed."""
        ours, theirs = pty.openpty()
        self.addCleanup(os.close, ours)
        os.write(ours, typed.encode())
        files = dict.fromkeys(("stdin", "stdout", "stderr"), subprocess.DEVNULL)
        files.update(dict.fromkeys(streams, theirs))
        done = bessemer(*arguments, *self.access, env=self.folders, status=None, **files)
        os.write(theirs, b"<end>")
        os.close(theirs)
        shown = b""
        while b"<end>" not in shown:
            shown += os.read(ours, 65536)
        return done.returncode, shown.decode()

    def named(self, project, name):
        self.ok(self.node.call("POST", "/v1/projects", {"id": project, "name": name}))
        tokens = f"/v1/projects/{project}/tokens"
        return self.ok(self.node.call("POST", tokens, {"role": "owner"}))["token"]

    def admin(self, *arguments):
        return self.output(*arguments, token=ADMIN_TOKEN)

    def test_a_context_is_saved_privately_and_selected(self):
        self.bare("context", "create", "a", *self.access, "--admin-token", "-", stdin=ADMIN_TOKEN)
        self.assertEqual(self.file.stat().st_mode & 0o777, 0o600)
        self.bare("queue", "list", status=2)
        self.bare("queue", "post", "q", "x", "--context", "a")
        self.bare("queue", "info", "q", BESSEMER_CONTEXT="a")
        self.bare("context", "use", "a")
        self.bare("queue", "info", "q")
        self.bare("cluster", "status")
        for command in (["list"], ["list", "--json"], ["show"], ["show", "a", "--json"]):
            shown = self.bare("context", *command).stdout
            self.assertIn(self.node.url, shown)
            self.assertNotIn(self.token, shown)
            self.assertNotIn(ADMIN_TOKEN, shown)
        self.assertIn(self.token, self.bare("context", "show", "--show-tokens").stdout)
        self.bare("context", "use", "--none")
        self.bare("queue", "list", status=2)
        self.bare("context", "use", "a")
        self.bare("context", "delete", "a")
        self.assertIn("no cluster is selected", self.bare("queue", "list", status=2).stderr)

    def test_what_overrides_a_context(self):
        self.bare("context", "create", "a", *self.access)
        self.bare("context", "use", "a")
        self.bare("queue", "list", "--token", "wrong", status=5)
        self.bare("queue", "list", status=6, BESSEMER_PROJECT="other")
        self.bare("queue", "list", "--url", self.node.url + "/")
        empty = str(self.home)
        self.bare("queue", "list", "--dir", empty, status=2)
        self.bare("queue", "list", status=2, BESSEMER_DIR=empty)
        self.bare("queue", "list", "--dir", empty, status=2, BESSEMER_CONTEXT="a")
        self.bare("queue", "list", "--context", "a", BESSEMER_DIR=empty)
        # The same node under another name would accept the token, if it were sent.
        alias = self.node.url.replace("127.0.0.1", "localhost")
        for urls in (alias, f"{self.node.url},{alias}"):
            for context in ([], ["--context", "a"]):
                options = ["--url", urls, "--project", self.project, *context]
                refused = self.bare("queue", "list", *options, status=2 if context else 5)
                self.assertIn("not in context" if context else "no token is set", refused.stderr)
        other = {"BESSEMER_URL": alias, "BESSEMER_TOKEN": self.token}
        self.bare("queue", "list", "--context", "a", "--project", self.project, status=2, **other)

    def test_a_token_file_is_read_on_each_use(self):
        file = self.home / "token"
        file.write_text("outdated\n")
        options = ["--url", self.node.url, "--project", self.project, "--token-file", str(file)]
        self.bare("context", "create", "a", *options)
        self.bare("queue", "list", "--context", "a", status=5)
        file.write_text(f"# rotated\n{self.token}\n")
        self.bare("queue", "list", "--context", "a")
        self.assertNotIn(self.token, self.file.read_text())

    @pytest.mark.nightly("long-operations")
    def test_bad_input_loses_no_context(self):
        def create(name):
            self.bare("context", "create", name, *self.access)

        with concurrent.futures.ThreadPoolExecutor(6) as pool:
            list(pool.map(create, "abcdef"))
        self.assertEqual(len(self.bare("context", "list").stdout.splitlines()), 7)
        saved = self.file.read_text()
        for arguments in (
            ["create", "a", "--url", self.node.url],
            ["create", "new", "--url", f"{self.node.url}/path"],
            ["create", "new", "--url", self.node.url, "--token-file", str(self.home / "none")],
            ["create", "a b", "--url", self.node.url],
            ["use", "none"],
            ["delete", "none"],
        ):
            self.bare("context", *arguments, status=2)
        self.assertEqual(self.file.read_text(), saved)
        self.bare("context", "create", "a", "--url", self.node.url, "--replace")
        self.file.write_text(damaged := saved.replace(f'{self.token}"', self.token))
        refused = self.bare("context", "create", "new", *self.access, status=2).stderr
        self.assertIn("contexts.toml is invalid at line", refused)
        self.assertNotIn(self.token, refused)
        self.assertEqual(self.file.read_text(), damaged)

    @pytest.mark.nightly("long-operations")
    def test_queue_list_shows_sizes_and_says_when_there_are_more(self):
        names = [f"q{number:03}" for number in range(105)]
        for name in names:
            self.ok(self.call("PUT", f"{self.v1}/queues/{name}", {}))
        self.output("queue", "post", "q000", "a", "b")
        first = self.run_cli("queue", "list")
        self.assertEqual(first.stdout.split(), ["NAME", *names[:30]])
        self.assertIn('--all, or --previous "q029"', first.stderr)
        everything = self.run_cli("queue", "list", "--all")
        self.assertEqual((everything.stdout.split()[1:], everything.stderr), (names, ""))
        exact = self.run_cli("queue", "list", "--previous", "q074")
        self.assertEqual((exact.stdout.split()[1:], exact.stderr), (names[75:], ""))
        self.assertRegex(self.output("queue", "list", "--long"), r"q000 +2 +0 +0")
        self.assertRegex(self.on_terminal("queue", "list", streams=["stdout"])[1], r"q000 +2 +0 +0")
        self.assertEqual(json.loads(self.output("queue", "list", "--json"))["queues"][0]["size"], 2)

    @pytest.mark.nightly("long-operations")
    def test_other_lists_say_when_there_are_more(self):
        self.put_code("c", "true")
        for number in range(2):
            self.output("task", "submit", "c", "--delay-secs", "600")
            self.named(f"listed-{number}", "listed")
            self.output("token", "create")
        for noun in ("task", "token", "project"):
            one = self.run_cli(noun, "list", "--per-page", "1", token=ADMIN_TOKEN)
            self.assertEqual(len(one.stdout.splitlines()), 2)
            self.assertIn(f"there are more {noun}s", one.stderr)
            everything = self.run_cli(noun, "list", "--all", token=ADMIN_TOKEN)
            self.assertGreater(len(everything.stdout.splitlines()), 2)
            self.assertEqual(everything.stderr, "")

    @pytest.mark.nightly("long-operations")
    def test_projects_by_name(self):
        token = self.named("id-1", "shop")
        for bearer in (token, ADMIN_TOKEN):
            options = ["--project", "shop"]
            self.output("queue", "post", "q", "x", *options, token=bearer)
            self.output("queue", "feed", "q", *options, stdin=b"y\n", token=bearer)
            self.assertIn("id-1", self.output("project", "info", "shop", token=bearer))
        self.assertEqual(self.ok(self.node.call("GET", "/v1/projects/id-1/queues/q"))["size"], 4)
        (script := self.home / "job.sh").write_text("echo ran\n")
        self.output("code", "upload", "c", str(script), *options, token=token)
        ran = self.output("task", "submit", "c", "--wait", *options, token=token)
        self.assertEqual(ran, "ran\n")
        self.admin("pool", "set", "default", "--reserve", "shop=1")
        self.assertIn("id-1=1", self.admin("pool", "list"))
        self.admin("pool", "unset", "default")
        foreign = self.run_cli("queue", "list", "--project", "shop")
        self.assertEqual(foreign.returncode, 6)
        self.assertIn(self.project, foreign.stderr)
        self.assertEqual(self.cli("project", "info", "nobody").returncode, 3)

        self.named("id-2", "shop")
        ambiguous = self.cli("project", "info", "shop")
        self.assertEqual(ambiguous.returncode, 2)
        self.assertIn('"id-1", "id-2"', ambiguous.stderr)
        self.named("shop", "other")
        self.admin("project", "delete", "shop")
        self.admin("project", "delete", "id-2")
        self.named("id-2", "id-3")
        self.assertEqual(self.cli("project", "delete", "id-3").returncode, 3)
        self.assertEqual(self.cli("project", "delete", "shop").returncode, 3)
        left = self.admin("project", "list", "--all").split()
        self.assertEqual(("id-1" in left, "id-2" in left, "other" in left), (True, True, False))

    def test_confirmation_only_on_a_terminal(self):
        def delete(*options, **how):
            self.output("queue", "create", "q")
            status, shown = self.on_terminal("queue", "delete", "q", *options, **how)
            is_gone = self.call("GET", f"{self.v1}/queues/q").status == 404
            return status, 'Delete queue "q"' in shown, is_gone

        for typed in ("n\n", "\n", "\x04"):
            self.assertEqual(delete(typed=typed), (1, True, False))
        self.assertEqual(delete(typed="y\n"), (0, True, True))
        self.assertEqual(delete("--yes"), (0, False, True))
        for stream in ("stdin", "stderr"):
            self.assertEqual(delete(streams=[stream]), (0, False, True))
        for command in (
            "queue clear q",
            "code delete c",
            "code cancel c",
            "schedule cancel s",
            "token revoke t",
            "registry logout r",
            f"project delete {self.project}",
            "pool unset p",
            "cluster leave 9",
            "cluster replace 8 --by 9 --peer 127.0.0.1:1 --http 127.0.0.1:1",
            "cluster upgrade",
            "cluster rewind-clock",
        ):
            status, shown = self.on_terminal(*command.split(), typed="n\n")
            self.assertEqual((status, "not confirmed" in shown), (1, True), command)

    @pytest.mark.nightly("long-operations")
    def test_errors_quote_the_id_that_was_typed(self):
        message = self.output("queue", "post", "q", "x").strip()
        self.output("queue", "reserve", "q")
        commands = [
            *(f"task {verb} abc" for verb in ("info", "explain", "logs", "cancel", "retry")),
            *(f"schedule {verb} abc" for verb in ("info", "update", "pause", "run", "preview")),
            *(f"queue {verb} q abc --reservation-id 1" for verb in ("ack", "touch", "release")),
            f"queue ack q {message} --reservation-id abc",
            "queue get q abc",
            "queue info abc",
            "code info abc",
            "token revoke abc",
        ]
        for command in commands:
            refused = self.run_cli(*command.split())
            self.assertIn(refused.returncode, (3, 6), command)
            self.assertIn("abc", refused.stderr, command)
            self.assertNotIn("00000000", refused.stderr, command)
        self.assertIn(r"x\x1b[1m", self.run_cli("code", "info", "x\x1b[1m").stderr)
        self.assertIn("the queue must not be empty", self.run_cli("queue", "info", "").stderr)

    def test_names_are_not_normalized_as_paths(self):
        self.run_cli("queue", "delete", "..", token=ADMIN_TOKEN)
        self.ok(self.call("GET", self.v1))
        self.output("queue", "post", "ü ?#%", "x")
        self.assertEqual(json.loads(self.output("queue", "info", "ü ?#%"))["name"], "ü ?#%")

    @pytest.mark.nightly("long-operations")
    def test_a_zero_replaces_a_kept_setting(self):
        self.put_code("c", "true", retries=3, retry_delay_ms=5000)
        zeros = ["--retries", "0", "--retries-delay-secs", "0"]
        self.output("code", "upload", "c", "--keep-settings", *zeros)
        code = json.loads(self.output("code", "info", "c"))
        self.assertEqual((code["command"], code["retries"], code["retry_delay_ms"]), ("true", 0, 0))
