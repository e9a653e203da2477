"""deploy/compose/dev.yaml by the text of the manual, with an application outside the container."""

import re
import sys

import package_support as support
from package_support import ROOT, blocks, run
from test_compose import compose_prelude
from testkit import execute, spawn, temporary_directory
from worker_command_support import Worker

PAGE, HEADING = "docs/start/install.md", "## Developing on a Mac or Windows"
MAIN = """
import os, bessemer

@bessemer.task
def locate(name):
    return [name, os.getpid()]

if __name__ == "__main__":
    bessemer.serve([locate])
"""


class Development(support.DockerTest):
    @classmethod
    def setUpClass(cls) -> None:
        super().setUpClass()
        cls.prelude, cls.image = compose_prelude(), cls.bessemer_image()

    def up(self, options: str = " --attach") -> None:
        """Follows the manual on free ports, and sets `variables` to the ones that it names."""
        self.directory, self.port = self.enterContext(temporary_directory()), support.free_ports(4)
        (self.directory / "main.py").write_text(MAIN)
        text = (ROOT / "deploy/compose/dev.yaml").read_text().replace(" --attach", options)
        # The attach port inside the container is the program's default.
        (self.directory / "dev.yaml").write_text(self.move_ports(text, "(?<!8079:)"))
        self.names = {"NODE_IMAGE": self.image, "COMPOSE_PROJECT_NAME": support.unique("dev")}
        self.addCleanup(self.compose, "down --volumes")
        start, exports = blocks(PAGE, HEADING)[:2]
        printed = self.sh(re.sub("docker load .*", "", start))
        self.variables = dict(re.findall(r"export (\w+)=(\S+)", self.move_ports(exports)))
        for name in ["project", "token"]:
            found = re.search(rf"^  {name} +(\S+)$", printed, re.MULTILINE)
            self.assertTrue(found, printed)
            self.variables[f"BESSEMER_{name.upper()}"] = found[1]
        self.variables["PYTHONPATH"] = str(support.package("*-any.whl"))

    def move_ports(self, text: str, unless: str = "") -> str:
        return re.sub(unless + "80(79|8[012])", lambda it: str(self.port + int(it[0]) - 8079), text)

    def sh(self, script: str) -> str:
        env = support.own_environment() | self.names
        return run("bash", "-ec", self.prelude + script, cwd=self.directory, env=env).stdout

    def compose(self, words: str) -> str:
        return self.sh(f"docker compose -f dev.yaml {words}")

    def serve(self, **variables: str) -> Worker:
        log = self.enterContext(temporary_directory()) / "log"
        command = ["env", "-C", self.directory, sys.executable, "main.py"]
        process = Worker(spawn(*command, log=log, env=self.variables | variables), log)
        self.addCleanup(process.remove)
        return process

    def assert_runs_a_job(self) -> None:
        application = self.serve().ready()
        call = "import main; print(main.locate.invoke('Ada'))"
        done = execute(sys.executable, "-c", call, cwd=self.directory, env=self.variables)
        self.assertEqual(done.stdout, f"['Ada', {application.process.pid}]\n")
        application.stop()

    def listens_for_attach(self) -> bool:
        return ":8079 " in self.compose("exec -T cluster netstat -ltn")

    def test_a_process_outside_runs_jobs_but_only_with_the_token(self):
        self.up()
        published = run("docker", "port", self.compose("ps --quiet").strip()).stdout
        addresses = [f"127.0.0.1:{self.port + offset}" for offset in range(4)]
        self.assertCountEqual(re.findall(r"-> (\S+)", published), addresses)
        self.assertTrue(self.listens_for_attach())
        refused = self.serve(BESSEMER_TOKEN="wrong")
        self.assertEqual(refused.process.wait(60), 1)
        self.assertIn("The token is not this development cluster's", refused.output())
        self.assert_runs_a_job()

        # The variables stay valid for a new container.
        self.compose("down")
        self.compose("up --wait")
        self.assert_runs_a_job()

    def test_the_port_is_closed_without_attach(self):
        self.up(options="")
        self.assertFalse(self.listens_for_attach())
        application = self.serve()
        self.assertEqual(application.process.wait(60), 1)
        self.assertIn("Unavailable", application.output())
