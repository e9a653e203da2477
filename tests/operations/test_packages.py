"""Code packages from packing to the task: zips of other tools, the size quota, revisions."""

import contextlib
import filecmp
import http.client
import io
import json
import os
import pathlib
import pty
import socket
import stat
import subprocess
import threading
import zipfile

import pytest

from testkit import ADMIN_TOKEN, ProjectTest, binary, wait_until

MIB = 1 << 20


def zip_of(entries, method=zipfile.ZIP_DEFLATED):
    """A zip of names and texts; a text that begins with `->` is the target of a link."""
    buffer = io.BytesIO()
    with zipfile.ZipFile(buffer, "w") as archive:
        for name, text in entries.items():
            entry = zipfile.ZipInfo(name)
            entry.external_attr = (stat.S_IFLNK | 0o777 if text.startswith("->") else 0o644) << 16
            archive.writestr(entry, text.removeprefix("->"), method)
    return buffer.getvalue()


class PackageTest(ProjectTest):
    def files(self, entries):
        """Creates files and links in the working directory, in the notation of `zip_of`."""
        for name, text in entries.items():
            path = self.work / name
            path.parent.mkdir(parents=True, exist_ok=True)
            if text.startswith("->"):
                path.symlink_to(text[2:])
            else:
                path.write_text(text)
                path.chmod(0o755)

    def upload(self, *arguments, **options):
        return self.bessemer("code", "upload", "job", *arguments, **options)

    def info(self):
        return json.loads(self.bessemer("code", "info", "job", "--json").stdout)

    def upload_to_iron(self, package, **data):
        """Sends everything before reading the response, as old clients do."""
        data = {"name": "job", "runtime": "sh", "file_name": "run.sh"} | data
        part = b'--b0undary\r\nContent-Disposition: form-data; name="%s"\r\n\r\n%s\r\n'
        body = part % (b"data", json.dumps(data).encode()) + part % (b"file", package)
        headers = {
            "Authorization": f"OAuth {self.token}",
            "Content-Type": "multipart/form-data; boundary=b0undary",
        }
        with contextlib.closing(http.client.HTTPConnection(self.node.http, timeout=60)) as client:
            path = f"/2/projects/{self.project}/codes"
            client.request("POST", path, body + b"--b0undary--\r\n", headers)
            response = client.getresponse()
            return response.status, json.load(response)


class Zips(PackageTest):
    def test_zips_of_other_tools_run(self):
        unflagged = zip_of({"run.sh": "cat grün", "grXXn": "ok\n"}).replace(
            b"grXXn", "grün".encode()
        )
        python = {"run.sh": "readlink env/bin/python >/dev/null && echo ok"}
        packages = {
            "UTF-8 without its flag": unflagged,
            "backslashes": zip_of({"run.sh": "cat data/in/x", "data\\in\\x": "ok\n"}),
            "bzip2": zip_of({"run.sh": "echo ok"}, zipfile.ZIP_BZIP2),
            "virtualenv": zip_of(python | {"env/bin/python": "->/usr/bin/python3"}),
            "top folder": zip_of({"my job/run.sh": "cat x", "my job/x": "ok\n"}),
            "Finder": zip_of({"job/run.sh": "echo ok", "__MACOSX/job/._run.sh": ""}),
            "Python 3 client": str(zip_of({"run.sh": "echo ok"})).encode(),
        }
        for name, package in packages.items():
            with self.subTest(name):
                status, body = self.upload_to_iron(package)
                self.assertEqual(status, 200, body)
                self.assertEqual(self.output_of("job"), "ok\n")
        (self.work / "finder.zip").write_bytes(packages["Finder"])
        self.assertEqual(self.bessemer("run", "finder.zip", "--", "sh", "run.sh").stdout, "ok\n")

    def test_a_bad_zip_replaces_nothing(self):
        good = zip_of({"run.sh": "echo ok"}, zipfile.ZIP_STORED)
        self.upload_to_iron(good)
        for words, package in {
            "LZMA": zip_of({"run.sh": "echo new"}, zipfile.ZIP_LZMA),
            "env/bin/python3": zip_of({"env/bin/python3": "->/opt/mine/bin/python3"}),
            "points outside": zip_of({"..\\up": "x"}),
            "run.sh in the package is damaged": good.replace(b"echo ok", b"echo no"),
            "is truncated": good[:-30],
        }.items():
            with self.subTest(words):
                status, body = self.upload_to_iron(package)
                self.assertEqual(status, 400, body)
                self.assertIn(words, body["msg"])
                (self.work / "bad.zip").write_bytes(package)
                self.assertIn(words, self.upload("bad.zip", "--", "true", status=2).stderr)
        self.assertEqual((self.info()["revision"], self.output_of("job")), (1, "ok\n"))

    def test_iron_stores_the_stack_and_reports_what_it_drops(self):
        package = zip_of({"run.sh": "echo ok"})
        _, body = self.upload_to_iron(package, stack="ruby-2.1", env_vars={"KEY": "secret"})
        self.assertEqual(sorted(body), ["id", "msg"])
        path = f"/2/projects/{self.project}/codes/{body['id']}"
        code = self.ok(self.node.call("GET", path))
        self.assertEqual((code["runtime"], code["stack"]), ("sh", "ruby-2.1"))
        self.assertEqual(self.output_of("job"), "ok\n")
        _, body = self.upload_to_iron(zip_of({"a/run.sh": "", "b": ""}))
        self.assertEqual(body["dropped_settings"], ["stack", "env.KEY"])
        self.assertIn("there is a/run.sh", body["warnings"][0])


@pytest.mark.nightly("long-operations")
class Packing(PackageTest):
    def test_the_task_finds_the_users_tree(self):
        tool = '#!/bin/sh\ncat "$(dirname "$(readlink -f "$0")")/text"; ls -d results\n'
        self.files({"mods/t/cli": tool, "mods/t/text": "ok\n", "mods/.bin/t": "->../t/cli"})
        (self.work / "results").mkdir()
        self.assertEqual(self.upload(".", "--command", "mods/.bin/t").stderr, "")
        self.assertEqual(self.output_of("job"), "ok\nresults\n")
        self.assertEqual(self.bessemer("run", ".", "--", "mods/.bin/t").stdout, "ok\nresults\n")

    def test_a_folder_runs_its_entry_point(self):
        self.files({"one/run.sh": "cat x", "one/x": "ok\n", "one/setup.py": ""})
        self.files({"two/a.py": "", "two/b.py": "", "none/x": "", "app/__main__.py": "print(1)"})
        self.upload("one")
        self.assertEqual(self.output_of("job"), "ok\n")
        for folder in ["two", "none"]:
            self.assertRegex(self.upload(folder, status=2).stderr, f"{folder} .*--command")
        self.upload("app", "--runtime", "python")
        self.assertEqual((self.info()["file_name"], self.output_of("job")), ("app", "1\n"))
        self.assertIn("--command", self.bessemer("code", "upload", "new", status=2).stderr)

    def test_what_runs_a_file(self):
        self.files({"a.sh": "#!/bin/bash\n", "b.py": "\ufeff#!/bin/env python3\n", "c.py": ""})
        for arguments, runtime in [
            (["a.sh"], None),
            (["b.py"], None),
            (["c.py"], "python"),
            (["a.sh", "--runtime", "sh"], "sh"),
            (["c.py", "--runtime", "python", "--command", "python3 c.py"], "python"),
        ]:
            self.upload(*arguments)
            self.assertEqual(self.info().get("runtime"), runtime, arguments)
        words = ["a b", "it's", "$HOME", "", "*", "\\n;"]
        self.upload("--runtime", "sh", "--", "printf", "[%s]", *words)
        self.assertEqual(self.output_of("job"), "".join(f"[{word}]" for word in words))
        self.files({"config": '\ufeff{"a": 1}'})
        self.upload("c.py", "--config", "config", "--stack", "python-3", "--writable-root")
        found = [self.info()[key] for key in ["config", "stack", "writable_root"]]
        self.assertEqual(found, ['{"a": 1}', "python-3", True])

    def test_git_and_env_are_left_out_and_an_ignored_file_stops_an_upload(self):
        self.files({"run.sh": "ls -A", ".env": "A=1", ".git/HEAD": ""})
        done = self.upload(".")
        self.assertRegex(done.stderr, r"\Awarning: \.env is left out.*\n\Z")
        self.assertEqual(self.output_of("job"), "run.sh\n")
        self.files({".gitignore": ".db", ".db": ""})
        self.assertIn(".db is git-ignored", self.upload(".", status=2).stderr)
        self.files({".bessemerignore": ".*\n"})
        self.assertEqual(self.upload(".").stderr, "")
        self.assertEqual(self.output_of("job"), "run.sh\n")

    def test_progress_is_shown_on_a_terminal(self):
        self.files({"run.sh": "true"})
        self.environment["TERM"] = "xterm"
        screen, terminal = pty.openpty()
        self.addCleanup(os.close, screen)
        done = self.upload("run.sh", stderr=terminal)
        os.close(terminal)
        self.assertEqual(done.stdout, "revision 1\n")
        self.assertIn(b"uploading [", os.read(screen, 4096))

    def test_an_image_without_containers_gets_a_warning(self):
        def warns():
            done = self.upload("--image", "example/app", "--", "true")
            return "example/app" in done.stderr and done

        # The warning needs a runner that has joined.
        self.assertRegex(wait_until("the warning", 60, warns).stderr, "warning: .*example/app")


class Revisions(PackageTest):
    def test_what_an_iron_upload_keeps(self):
        kept = {
            "on_success": {"queue": "done"},
            "on_failure": {"queue": "failed"},
            "handler": "job.handler",
            "warm": True,
            "warm_min": 1,
            "instance_concurrency": 8,
            "lambda_compat": True,
            "at_most_once": True,
            "revision_policy": "latest",
            "on_abort": "cleanup",
            "pool": "gpu",
            "timeout_ms": 5000,
            "memory_mib": 64,
            "limits": {"concurrency_max": 3, "key_concurrency": 2, "rate": "5/s"},
        }
        dropped = {
            "writable_root": True,
            "retries": 2,
            "retry_delay_max_ms": 9000,
            "reuse": True,
            "allow": ["post:done"],
        }
        others = {"command": "true", "env": {"A": "1"}}
        self.ok(self.call("PUT", f"{self.v1}/codes/job", kept | dropped | others))
        status, body = self.upload_to_iron(zip_of({"run.sh": ""}), command="true", file_name="")
        self.assertEqual(status, 200, body)
        self.assertEqual(body["dropped_settings"], [*dropped, "env.A"])
        info = self.info()
        self.assertEqual({name: info[name] for name in kept}, kept)
        self.assertEqual([name for name in [*dropped, "env"] if info.get(name)], [])

    def test_settings_are_reported_kept_and_restored(self):
        self.files({"job.sh": 'echo one "$TOKEN" "$@"', "config": "text"})
        settings = ["--env", "TOKEN=secret", "--config", "config", "--retries", "2"]
        self.upload("job.sh", *settings, "--max-concurrency", "3", "--", "sh", "job.sh", "-v")
        self.files({"job.sh": 'echo two "$TOKEN" "$@"'})
        (warning,) = self.upload("job.sh", "--env", "B=1").stderr.splitlines()
        self.assertIn('can see the environment variable "TOKEN"', warning)
        self.assertEqual(self.output_of("job"), "two secret -v\n")

        self.files({"other.sh": 'echo other "$TOKEN" "$B"'})
        done = self.upload("other.sh")
        self.assertEqual(done.stdout, "revision 3\n")
        self.assertIn("dropped from the previous revision: command\n", done.stderr)
        self.assertEqual((self.info()["retries"], self.output_of("job")), (2, "other secret 1\n"))
        back = self.bessemer("code", "rollback", "job")
        self.assertEqual(back.stdout, "revision 4, a copy of revision 2\n")
        self.assertEqual(self.output_of("job"), "two secret -v\n")
        self.bessemer("code", "rollback", "job", "--revision", "1")
        self.assertEqual(self.output_of("job"), "one secret -v\n")

        self.upload("--retries", "0", "--drop", "env.TOKEN")
        self.assertFalse(self.info().get("retries"))
        self.assertEqual((self.info()["config"], self.output_of("job")), ("text", "one  -v\n"))
        self.assertIn("retrys", self.upload("--drop", "retrys", status=2).stderr)

    def test_the_file_to_run_and_its_runtime_are_kept(self):
        self.files({"app/start": "echo one", "app/main.py": ""})
        self.upload("app/start", "--runtime", "bash", "--keep-settings")
        self.upload("app", "--keep-settings")
        self.assertEqual((self.info()["runtime"], self.output_of("job")), ("bash", "one\n"))
        (self.work / "new.zip").write_bytes(zip_of({"app/start": "echo two"}))
        self.upload("new.zip", "--keep-settings")
        self.assertEqual(self.output_of("job"), "two\n")

    def test_an_inferred_runtime_gives_way_to_a_shebang(self):
        keep = ["--keep-settings"]
        for name, options in [("s.sh", keep), ("s", keep), ("s.sh", [])]:
            self.files({name: "echo v1"})
            self.upload(name)
            self.files({name: "#!/bin/bash\nwords=(a b)\necho ${words[1]}\n"})
            self.assertEqual(self.upload(name, *options).stderr, "")
            self.assertEqual((self.info().get("runtime", ""), self.output_of("job")), ("", "b\n"))
        self.upload("s.sh", "--runtime", "bash")
        self.upload("s.sh")
        self.assertEqual(self.info()["runtime"], "bash")

    def test_a_folder_that_the_environment_names_stays(self):
        self.files({"bin/tool": "#!/bin/sh\necho found\n"})
        for command in ["tool", "env tool"]:
            self.upload("bin", "--env", "PATH=bin:/usr/bin:/bin", "--command", command)
            self.assertEqual(self.output_of("job"), "found\n")

    def test_a_hint_about_line_ends_keeps_the_exit_status(self):
        self.files({"m.sh": "# x\r\nexit 3\n"})
        self.upload("m.sh")
        done = self.bessemer("task", "submit", "job", "", "--wait", status=3)
        self.assertIn("m.sh has Windows (CRLF) line ends, a likely cause; convert it", done.stderr)

    def test_a_rollback_needs_its_revision(self):
        self.bessemer("code", "rollback", "job", status=3)
        self.upload("--", "true")
        for arguments, words in [([], "no previous revision"), (["--revision", "7"], "Revision 7")]:
            done = self.bessemer("code", "rollback", "job", *arguments, status=3)
            self.assertIn(words, done.stderr)


@pytest.mark.nightly("long-operations")
class Sizes(PackageTest):
    def large_zip(self, mib):
        with zipfile.ZipFile(self.work / "large.zip", "w") as archive:
            with archive.open("data", "w") as data:
                block = os.urandom(MIB)
                for _ in range(mib):
                    data.write(block)
        return self.work / "large.zip"

    @pytest.mark.slow
    def test_over_the_quota_is_a_definite_refusal(self):
        for mib in [64, 90]:
            package = self.large_zip(mib)
            done = self.upload("large.zip", "--", "true", status=2)
            self.assertRegex(done.stderr, "64 MiB.*bessemer project quota")
            status, body = self.upload_to_iron(package.read_bytes())
            self.assertEqual((status, "64 MiB" in body["msg"]), (413, True), body)
        self.bessemer("code", "info", "job", status=3)

    @pytest.mark.nightly("long-python")
    def test_revisions_of_ended_tasks_make_room(self) -> None:
        def upload(status: int = 0) -> str:
            self.large_zip(60)
            return self.upload("large.zip", "--", "true", status=status).stderr

        tasks, delayed = [], {"tasks": [{"code": "job", "delay_ms": 3_600_000}]}
        for _ in range(17):
            upload()
            tasks += self.ok(self.call("POST", f"{self.v1}/tasks", delayed))["ids"]
        self.assertRegex(upload(status=6), "1 GiB .* cancel the tasks")
        self.bessemer("task", "cancel", tasks[3])
        upload()
        self.output_of("job")

    def test_a_large_request_names_the_setting(self) -> None:
        body = {"messages": [{"body": "x" * 300_000}]}
        refused = self.call("POST", f"{self.v1}/queues/q/messages", body)
        self.assertRegex(refused.body["detail"], "256 KiB .* request_bytes_max")

    def peak_kib(self, *arguments, **options):
        """Runs the CLI and returns its peak resident memory."""
        command = [binary(), *arguments]
        with subprocess.Popen(command, env=self.environment, cwd=self.work, **options) as process:
            peak, status = 0, pathlib.Path(f"/proc/{process.pid}/status")
            while process.returncode is None:
                for line in status.read_text().splitlines():
                    peak = int(line.split()[1]) if line.startswith("VmHWM") else peak
                with contextlib.suppress(subprocess.TimeoutExpired):
                    process.wait(0.005)
        self.assertEqual(process.returncode, 0)
        return peak

    def test_a_raised_quota_lets_a_large_package_through(self):
        quota = {"quota": {"package_bytes_max": 256 * MIB}}
        self.ok(self.node.call("PATCH", f"/v1/projects/{self.project}", quota, ADMIN_TOKEN))
        package = self.large_zip(80)
        # Half of the package, beyond what the program needs for any request.
        kib_max = self.peak_kib("code", "list", stdout=subprocess.DEVNULL) + (40 << 10)
        upload = ["code", "upload", "job", "large.zip", "--command", "wc -c < data"]
        self.assertLess(self.peak_kib(*upload, stdout=subprocess.DEVNULL), kib_max)
        self.assertEqual(self.output_of("job"), f"{80 * MIB}\n")
        with open(self.work / "copy.zip", "wb") as copy:
            self.assertLess(self.peak_kib("code", "download", "job", stdout=copy), kib_max)
        self.assertTrue(filecmp.cmp(package, self.work / "copy.zip", shallow=False))

    def test_an_upload_that_is_cut_off_is_sent_again(self):
        """A connection that ends in mid-upload leaves no doubt about the outcome."""
        listener = self.enterContext(socket.create_server(("127.0.0.1", 0)))
        listener.settimeout(60)

        def cut_off():
            with listener.accept()[0] as connection:
                connection.recv(4096)
                connection.sendall(b"HTTP/1.1 100 Continue\r\n\r\n")
                connection.recv(4096)

        thread = threading.Thread(target=cut_off)
        thread.start()
        self.addCleanup(thread.join)
        self.large_zip(90)
        broken = f"http://127.0.0.1:{listener.getsockname()[1]}"
        self.environment["BESSEMER_URL"] = f"{broken},{self.node.url}"
        done = self.upload("large.zip", "--", "true", status=2)
        self.assertNotIn("may or may not", done.stderr)
