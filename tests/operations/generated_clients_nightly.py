"""The commands of docs/queues/grpc.md make Go clients that submit and read a task.

`./dev nightly generated-clients` installs the generators, and runs this file.
"""

import shutil

import readme
from testkit import ROOT, ProjectTest

PAGE = ROOT / "docs/queues/grpc.md"
# Debian installs Go libraries here. Building from them needs no access to the Go module proxy.
DEBIAN_GOPATH = "/usr/share/gocode"


class GeneratedClients(ProjectTest):
    def follow(self, heading: str, generator: str, state: str) -> None:
        for tool in "go", generator:
            if shutil.which(tool) is None:
                self.skipTest(f"{tool} is not installed")
        section = PAGE.read_text().split(f"\n## {heading}\n")[1].split("\n## ")[0]
        section = section.replace("no-run: needs Go and the generators", "run")
        blocks, errors = readme.parse(PAGE.name, section)
        self.assertEqual((len(blocks), errors), (3, []))

        module = self.work / "src/example.com/shop"
        shutil.copytree(ROOT / "proto", module / "proto")
        env = {"GO111MODULE": "off", "GOPATH": f"{self.work}:{DEBIAN_GOPATH}"}
        self.put_code("quote", "cat")
        for block in blocks:
            done = self.execute("bash", "-euc", block.code, cwd=module, env=env, timeout=600)

        task_id, *fields = done.stdout.split()
        self.assertEqual(fields, [state, str(self.ended(task_id)["created_at_ms"])])
        self.assertEqual(self.log_of(task_id).strip(), '{"args": ["tea", 3]}')

    def test_protoc(self) -> None:
        self.follow("From the proto files", "protoc-gen-go-grpc", "TASK_STATE_COMPLETE")

    def test_openapi_generator(self) -> None:
        self.follow("From the OpenAPI document", "openapi-generator-cli", "complete")
