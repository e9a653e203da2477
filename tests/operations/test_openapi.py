"""schemathesis checks a real server against its OpenAPI document, with valid and invalid requests.

The node runs no tasks, so generated commands and images are only stored. The operations in
`LEFT_OUT` would make it connect to generated addresses.
"""

import os

import pytest

import hypothesis
import hypothesis.configuration
import jsonschema_rs
import schemathesis
from schemathesis import GenerationMode
from schemathesis.checks import not_a_server_error
from schemathesis.core import NOT_SET
from schemathesis.specs.openapi import checks
from testkit import ADMIN_TOKEN, ProjectTest

EXAMPLES = int(os.environ.get("OPENAPI_EXAMPLES", "6"))
LEFT_OUT = {"Join", "Replace", "PutNotification", "PutClusterNotification"}
# These go last and in this order, since the other operations need what they take away.
LAST = [
    "CancelSchedule",
    "ClearQueue",
    "DeleteQueue",
    "DeleteCode",
    "UpdateProject",
    "DeleteProject",
]
# CI checks these operations, and the nightly run checks all.
SMOKE = ["PutQueue", "PostMessages", "SubmitTasks", "ListTasks", "GetTask", "DeleteQueue"]
CHECKS = [
    not_a_server_error,
    checks.status_code_conformance,
    checks.content_type_conformance,
    checks.response_headers_conformance,
    checks.response_schema_conformance,
]


class OpenApiTest(ProjectTest):
    config = {"runner_slots": 0}

    def create_resources(self):
        """Values for path parameters that name existing things."""
        self.put_code("code", "true")
        messages = {"messages": [{"body": "text"}, {"body_base64": "/w=="}]}
        tasks = {"tasks": [{"code": "code", "payload_base64": "/w=="}]}
        schedules = {"schedules": [{"task": {"code": "code"}, "cron": "@yearly"}]}
        posted = self.ok(self.call("POST", f"{self.v1}/queues/queue/messages", messages))
        task = self.ok(self.call("POST", f"{self.v1}/tasks", tasks))["ids"][0]
        # So that following its log ends.
        self.ok(self.call("POST", f"{self.v1}/tasks/{task}/cancel"))
        created = self.ok(self.call("POST", f"{self.v1}/schedules", schedules))
        egress = {"project": self.project, "addresses": ["203.0.113.7"]}
        self.ok(self.node.call("POST", "/v1/egress/assign", egress))
        names = {"project": self.project, "queue": "queue", "code": "code", "task": task}
        return {**names, "message": posted["ids"][1], "schedule": created["ids"][0]}

    def body_validator(self, operation):
        content = operation.definition.raw["requestBody"]["content"]
        schema = content.get("application/json", {}).get("schema", {})
        components = operation.schema.raw_schema["components"]
        return jsonschema_rs.validator_for({**schema, "components": components})

    def exercise(self, operation, mode, names):
        """Returns the statuses that the server sent."""
        statuses = []

        @hypothesis.settings(
            max_examples=EXAMPLES,
            derandomize=True,
            database=None,
            deadline=None,
            phases=[hypothesis.Phase.generate],
            suppress_health_check=list(hypothesis.HealthCheck),
        )
        @hypothesis.given(operation.as_strategy(generation_mode=mode))
        def check(case):
            path = case.path_parameters or {}
            path.update({name: names[name] for name in path if name in names})
            body = case.body if isinstance(case.body, dict) else {}
            if type(body.get("wait_ms")) is int and 0 < body["wait_ms"] <= 30_000:
                body["wait_ms"] = 1
            if operation.definition.raw["operationId"] == "InvokeCode":
                # Nothing runs the task, and by default the request waits for 30 seconds.
                case.query = {**(case.query or {}), "wait_ms": 1}
            response = case.call(headers={"Authorization": f"Bearer {ADMIN_TOKEN}"}, timeout=60)
            statuses.append(response.status_code)
            case.validate_response(response, checks=CHECKS)
            has_json = case.media_type == "application/json" and case.body is not NOT_SET
            if has_json and response.status_code < 300:
                # The server accepts no JSON body that the document forbids.
                self.body_validator(operation).validate(case.body)

        try:
            check()
        except hypothesis.errors.Unsatisfiable:
            # It has no parameter that could be invalid.
            self.assertEqual(mode, GenerationMode.NEGATIVE)
        return statuses

    @pytest.mark.slow
    def test_the_main_operations_conform_to_the_document(self):
        self.check_operations(SMOKE)

    @pytest.mark.nightly("openapi")
    def test_the_server_conforms_to_its_document(self):
        self.check_operations()

    def check_operations(self, order=None):
        """Checks the named operations in their order, or all operations."""
        hypothesis.configuration.set_hypothesis_home_dir(self.directory / "hypothesis")
        schema = schemathesis.openapi.from_url(f"{self.node.url}/v1/openapi.json")
        names = self.create_resources()
        found = [result.ok() for result in schema.get_all_operations()]
        operations = {one.definition.raw["operationId"]: one for one in found}
        order = order or [name for name in operations if name not in LEFT_OUT | set(LAST)] + LAST
        succeeded = set()
        for name in order:
            for mode in (GenerationMode.POSITIVE, GenerationMode.NEGATIVE):
                with self.subTest(operation=name, mode=mode.value):
                    if any(status < 300 for status in self.exercise(operations[name], mode, names)):
                        succeeded.add(name)
        self.assertGreater(
            len(succeeded), len(order) // 2, "too few success responses were checked"
        )
