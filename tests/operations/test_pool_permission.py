"""Every way to create a task in a pool needs `invoke:pool:NAME`."""

from testkit import ProjectTest

IN_POOL = {"code": "job", "pool": "gpu"}


class PoolPermission(ProjectTest):
    def test_every_way_to_create_a_task_needs_it(self) -> None:
        self.put_code("job", "true")
        task = self.output("task", "submit", "job", "--pool=gpu").strip()
        create = ["schedule", "create", "job", "--cron=@yearly", "--pool=gpu"]
        schedule = f"{self.v1}/schedules/{self.output(*create).split()[0]}"
        token = ["token", "create", "--allow=invoke:job", "--allow=manage:*", "--allow=deploy:*"]
        lacking = self.output(*token).strip()
        holding = self.output(*token, "--allow=invoke:pool:gpu").strip()

        for stop in f"{self.v1}/tasks/{task}/cancel", f"{schedule}/pause":
            self.ok(self.node.call("POST", stop, {}, lacking))
        for command in [
            create,
            ["route", "add", "POST", "/hook", "--code=job", "--pool=gpu", "--wait-ms=0"],
            ["queue", "create", "pushed", "--subscriber=w=ironworker:///job?pool=gpu"],
        ]:
            with self.subTest(command):
                refused = self.bessemer(*command, token=lacking, status=6)
                self.assertIn("invoke:pool:gpu", refused.stderr)
                self.bessemer(*command, token=holding)
        for method, path, body in [
            ("POST", f"{self.v1}/tasks/{task}/retry", {}),
            ("POST", f"{self.v2}/tasks/{task}/retry", {}),
            ("POST", f"{schedule}/resume", {}),
            ("POST", f"{schedule}/run", {}),
            ("PATCH", schedule, {"cron": "@monthly"}),
            ("POST", f"{self.v1}/tasks", {"tasks": [IN_POOL]}),
            ("POST", f"{self.v2}/tasks", {"tasks": [{"code_name": "job", "cluster": "gpu"}]}),
            ("POST", f"{self.v1}/codes/job/webhook?pool=gpu", {}),
            ("POST", f"{self.v1}/codes/job/invoke?pool=gpu&wait_ms=0", {}),
            ("POST", f"/r/{self.project}/hook", {}),
            ("PUT", f"{self.v1}/queues/fed", {"worker": IN_POOL}),
            ("PUT", f"{self.v1}/codes/first", {"command": "true", "on_success": IN_POOL}),
        ]:
            with self.subTest(path):
                refused = self.node.call(method, path, body, lacking)
                self.assertEqual(refused.status, 403, refused)
                self.assertIn("invoke:pool:gpu", str(refused.body))
                self.ok(self.node.call(method, path, body, holding))

        in_default_pool = self.output("task", "submit", "job").strip()
        self.ok(self.node.call("POST", f"{self.v1}/tasks/{in_default_pool}/retry", {}, lacking))
