"""What a worker gets to call the API, and how its secrets stay out of logs."""

import json
import site
import subprocess
import sys
from unittest import mock

import pytest

from task_support import PAUSE, SECRET, OwnNode
from testkit import ProjectTest, binary, free_ports
from testkit import engine as containers

PROGRESS = """curl -sSf -o /dev/null ${BESSEMER_CA_FILE:+--cacert $BESSEMER_CA_FILE} \\
    --noproxy '*' -H "Authorization: Bearer $BESSEMER_TOKEN" -H 'Content-Type: application/json' \\
    -d '{"percent": 42}' $BESSEMER_URL/v1/projects/$BESSEMER_PROJECT/tasks/$TASK_ID/progress"""


class Environment(OwnNode, ProjectTest):
    def variables(self, *options: str) -> dict[str, str]:
        lines = self.run_task("env | grep '^BESSEMER_\\|^IRON_'", *options).splitlines()
        return dict(line.split("=", 1) for line in lines)

    def test_variables_are_set_unless_the_code_sets_them(self) -> None:
        self.configure()
        self.start()
        own = {"BESSEMER_URL": self.node.url, "BESSEMER_PROJECT": "p", "BESSEMER_TOKEN": "***"}
        own["BESSEMER_RETRY_FILE"] = mock.ANY
        self.assertEqual(self.variables(), own)
        self.bessemer("secret", "set", "IRON_TOKEN", stdin="abc")
        options = "--allow post:out --secret IRON_TOKEN --env BESSEMER_URL=mine".split()
        iron = {
            "IRON_TOKEN": "abc",
            "IRON_PROJECT_ID": "p",
            "IRON_HOST": "127.0.0.1",
            "IRON_PORT": self.node.http.split(":")[1],
            "IRON_SCHEME": "http",
            "IRON_PROTOCOL": "http",
        }
        self.assertEqual(self.variables(*options), own | iron | {"BESSEMER_URL": "mine"})

    def test_task_api_url_is_checked_and_used(self) -> None:
        self.configure(task_api_url="lb.test:8080")
        checked = self.cli("config", "check", "--config", str(self.node.write_config()))
        self.assertEqual(checked.returncode, 2)
        self.assertIn("task_api_url is not a URL", checked.stderr)
        self.node.config["task_api_url"] = "https://lb.test/api/"
        self.start()
        self.assertEqual(self.variables()["BESSEMER_URL"], "https://lb.test:443/api")

    def test_a_remote_runner_gives_a_node_that_is_up(self) -> None:
        self.configure(runner_slots=0)
        self.start()
        self.start_runner(nodes=[f"127.0.0.1:{free_ports(1)}", self.node.http])
        self.assertEqual(self.run_task(f"{PROGRESS} && echo $BESSEMER_URL"), f"{self.node.url}\n")

    def test_clients_trust_the_private_ca_and_get_its_rotation(self) -> None:
        self.configure()
        self.issue_certificate("IP:127.0.0.1")
        self.start()
        post = "import iron_mq; iron_mq.IronMQ().queue('out').post('hello')"
        command = f'{PROGRESS} && {sys.executable} -c "{post}" && echo $BESSEMER_URL'
        options = ["--allow", "post:out", "--env", f"PYTHONPATH={site.getsitepackages()[0]}"]
        self.assertEqual(self.run_task(command, *options), f"https://{self.node.http}\n")
        both = (self.public / "ca.pem").read_text() + (self.public / "node.pem").read_text()
        self.write("ca.pem", both + (self.public / "ca.key").read_text())
        self.assertEqual(self.run_task("cat $BESSEMER_CA_FILE"), both)
        self.write("ca.pem", "half of a")
        self.assertEqual(self.run_task(), both)


class Masking(OwnNode, ProjectTest):
    def test_secrets_are_masked_in_logs_and_messages(self) -> None:
        self.configure()
        self.start()
        self.bessemer("secret", "set", "ONE", stdin=SECRET)
        self.bessemer("secret", "set", "LINES", stdin="first line\r\n}\r\nsecond line\r\n")
        secrets = ["--secret", "ONE", "--secret", "LINES"]
        command = 'echo $LINES | tr -d "\\r"; echo "[$ONE]" $BESSEMER_TOKEN; printf %.5s $ONE'
        task = self.submit(f"{command}; kill -USR1 $$", *secrets)
        log = self.finish(task, "error")
        self.assertEqual(log.replace(" \n", "\n"), "*** } ***\n[***] ***\ns3cr3")
        self.assertIn("[***] ***", self.iron_task(task)["msg"])
        # More than a log keeps, so that it is cut somewhere.
        log = self.run_task("yes $ONE | head -n 700000", *secrets)
        self.assertEqual(set(log.split("\n", 1)[1].split()), {"***"})
        self.assertNotIn(SECRET[-2:], log)

    def test_a_secret_stays_masked_across_writes_and_a_restart(self) -> None:
        self.configure(runner_slots=0)
        self.start()
        runner = self.start_runner(tasks_on_stop="keep")
        self.bessemer("secret", "set", "ONE", stdin=SECRET)
        command = f"""echo $BESSEMER_TOKEN | rev > token; printf 'live %.5s' $ONE; {PAUSE}
            echo "${{ONE#?????}} $TASK_ATTEMPT"; {PROGRESS}"""
        task = self.submit(command, "--secret", "ONE")
        self.wait_for_log(task, "live ")
        (token,) = self.data.rglob("task/token")
        self.assert_nowhere(SECRET, token.read_text().strip()[::-1])
        runner.terminate()
        runner.wait(60)
        self.start_runner()
        self.release(task)
        self.assertEqual(self.finish(task), "live *** 1\n")


@pytest.mark.docker
class Containers(OwnNode, ProjectTest):
    """The daemon has its own network namespace, so only the relay leads to the node."""

    @classmethod
    def setUpClass(cls) -> None:
        cls.engine = cls.enterClassContext(containers.engine_or_skip())
        options = ["--change", "ENV PATH=/bin", "--change", "USER 77"]
        cls.engine.docker("import", *options, "-", "curl:1", input=containers.image(curl="curl"))
        cls.settings = {"container_engine": str(cls.engine.socket), "container_images": ["=curl:1"]}

    def test_a_container_gets_current_secrets_and_reaches_a_node_on_loopback(self) -> None:
        self.configure(**self.settings)
        self.start()
        command = f'{PROGRESS} && touch a /tmp/b && echo "$ONE ${{#ONE}} $(umask)"; {PAUSE}'
        for value in SECRET, SECRET + "-2", SECRET + "-new":
            self.bessemer("secret", "set", "ONE", stdin=value)
            options = [self.write("file", ""), "--reuse", "--secret", "ONE"]
            task = self.submit(command if value == SECRET else None, *options)
            self.wait_for_log(task, f"*** {len(value)} 0022\n")
            inspect = self.engine.words("inspect", *self.engine.docker("ps", "--quiet"))
            described = subprocess.run(inspect, capture_output=True, text=True).stdout
            configs = [container["Config"] for container in json.loads(described)]
            variables = [item for config in configs for item in config["Env"] or []]
            self.assertEqual({item.split("=")[0] for item in variables}, {"PATH"})
            self.assertNotIn(SECRET, described)
            self.assert_nowhere(SECRET)
            self.release(task)
            self.finish(task)
            self.assertEqual(self.iron_task(task)["percent"], 42)

    @pytest.mark.nightly("long-docker")
    def test_tls_works_with_a_name_from_the_hosts_file(self) -> None:
        self.configure(**self.settings)
        self.issue_certificate("DNS:node.test")
        self.node.config["http_advertise"] = self.node.http.replace("127.0.0.1", "node.test")
        hosts = self.write("hosts", "127.0.1.1 node.test\n")
        mount = 'mount --bind "$0" /etc/hosts && exec "$@"'
        self.node.program = ["unshare", "--mount", "sh", "-c", mount, hosts, binary()]
        self.start()
        log = self.run_task(f"{PROGRESS} && echo $BESSEMER_URL")
        self.assertRegex(log, r"\Ahttps://node\.test:\d+\n\Z")

    @pytest.mark.nightly("long-docker")
    def test_tls_works_on_a_remote_runner(self) -> None:
        self.configure(runner_slots=0)
        self.issue_certificate("IP:127.0.0.1")
        self.start()
        ca_file = str(self.public / "ca.pem")
        self.start_runner(nodes=[f"https://{self.node.http}"], ca_file=ca_file, **self.settings)
        log = self.run_task(f"{PROGRESS} && echo $BESSEMER_URL")
        self.assertRegex(log, r"\Ahttps://127\.0\.0\.1:\d+\n\Z")
