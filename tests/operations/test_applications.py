"""Application records, schedule names, revision origins and dependents, through CLI and API."""

import json

from testkit import ProjectTest


class Applications(ProjectTest):
    def do(self, line: str, **options: object) -> str:
        return self.output(*line.split(), **options).strip()

    def read(self, line: str, **options: object) -> dict:
        return json.loads(self.do(f"{line} --json", **options))

    def fails(self, line: str, text: str) -> None:
        done = self.run_cli(*line.split())
        self.assertNotEqual(done.returncode, 0)
        self.assertIn(text, done.stderr)

    def scoped(self, *allow: str) -> str:
        return self.ok(self.call("POST", f"{self.v1}/tokens", {"allow": allow}))["token"]

    def update(self, name: str, *own: str, token: str = "", **fields: object) -> str:
        """Returns the error code, or `ok`."""
        resources = [dict(zip(("kind", "name"), one.split(" ", 1), strict=True)) for one in own]
        body = {"lock_id": "a", "holder": "ann@host", "own": resources, **fields}
        path = f"{self.v1}/applications/{name}"
        return self.node.call("PATCH", path, body, token or self.token).body.get("code", "ok")

    def test_a_record_is_locked_listed_audited_and_forgotten(self) -> None:
        own = ("queue q", "route GET /a")
        self.assertEqual(self.update("shop", *own, lock_ms=60_000, environment="prod"), "ok")
        self.assertRegex(self.do("app list"), r"shop +prod +2 +true +\S+ +ann@host")
        self.assertEqual(self.update("shop", renew=True), "ok")
        self.assertRegex(self.do("app list"), r"2 +false")
        self.do("app forget shop queue q")
        self.assertEqual(self.do("app info shop"), "KIND   NAME\nroute  GET /a")
        self.assertEqual(self.do("audit list").count("update_application"), 2)
        self.fails("app forget shop queue q", "does not own")
        self.assertEqual(self.update("blog", *own), "ResourceOwned")
        self.assertEqual(self.update("blog", "topic t"), "SettingInvalid")
        self.do("app forget shop")
        self.fails("app info shop", "not found")
        self.assertEqual(self.update("blog", *own, lock_ms=60_000), "ok")
        self.fails("app forget blog", "ann@host")

    def test_a_scoped_token_owns_only_what_it_could_delete(self) -> None:
        self.put_code("other", "true")
        self.do("schedule create other --name theirs --cron @yearly")
        self.assertEqual(self.update("other", "queue x"), "ok")
        token = self.scoped("deploy:shop*", "manage:shop", "read:shop")
        refused = ["code other", "queue other", "subscriber other/s", "subscriber shop/x/s"]
        for resource in [*refused, "schedule theirs", "route GET /a"]:
            self.assertEqual(self.update("shop", resource, token=token), "Forbidden", resource)
        own = ["code shop-a", "queue shop", "subscriber shop/s", "schedule new"]
        self.assertEqual(self.update("shop", *own, token=token), "ok")
        listed = self.read("app list", token=token)["applications"]
        self.assertEqual([one["name"] for one in listed], ["shop"])

    def test_a_schedule_name_works_in_place_of_its_id(self) -> None:
        self.put_code("job", "true")
        schedule = self.do("schedule create job --cron @yearly")
        self.assertNotIn("NAME", self.do("schedule list"))
        self.do(f"schedule update {schedule} --name yearly")
        self.fails("schedule create job --name yearly", "Another schedule is named yearly")
        definition = {"task": {"code": "job"}, "cron": "@yearly"}
        self.ok(self.call("PUT", f"{self.v1}/schedules/yearly", definition))
        self.ok(self.call("PUT", f"{self.v2}/schedules/yearly", {"label": "a"}))
        self.do("task submit job")
        task = self.do("schedule run yearly")
        tasks = self.read("task list --schedule yearly")["tasks"]
        self.assertEqual([one["id"] for one in tasks], [task])
        for verb in ["update --label b", "pause", "resume", "preview", "cancel", "cancel"]:
            self.do(f"schedule {verb} yearly")
        self.assertRegex(self.do("schedule list"), "cancelled .* yearly")
        self.fails("schedule info daily", 'not found: "daily"')
        twice = {"schedules": [{**definition, "name": "yearly"}] * 2}
        self.assertEqual(self.call("POST", f"{self.v1}/schedules", twice).status, 409)
        new = self.do("schedule create job --name yearly --cron @yearly")
        self.assertEqual(self.read("schedule info yearly")["id"], new)

    def test_revisions_show_checksum_and_commit(self) -> None:
        for text, flags in [("true", "--git-commit 1a2b"), ("false", "--keep-settings")]:
            (self.work / "job.sh").write_text(text)
            self.do(f"code upload job job.sh {flags}")
        self.do("code rollback job")
        third, second, first = (
            line.split()[-2:] for line in self.do("code revisions job").splitlines()[1:]
        )
        self.assertEqual((third, first[1], second[1]), (first, "1a2b", "-"))
        self.assertNotEqual(first[0], second[0])
        code = self.read("code info job")
        self.assertRegex(code["package_checksum"], f"^{first[0]}[0-9a-f]{{52}}$")
        self.assertEqual(code["git_commit"], "1a2b")

    def test_dependents_are_named_and_then_need_attention(self) -> None:
        self.put_code("job", "true")
        self.do("route add POST /in --code job")
        self.do("schedule create job --name yearly --cron @yearly")
        self.do("queue create pushed --subscriber w=ironworker:///job")
        self.do("queue create worked --worker job")
        self.do("code upload first --command true --on-success code:job --on-failure code:job")
        self.assertEqual(self.read("attention")["items"], [])
        done = self.bessemer("code", "delete", "job")
        names = ['route "POST /in"', 'schedule "yearly"', 'subscriber "pushed/w"']
        names += ['worker "worked"', 'on_success "first"', 'on_failure "first"']
        warnings = [f'warning: {name} depends on function "job"' for name in names]
        self.assertEqual((done.stdout, done.stderr.splitlines()), ("deleted\n", warnings))
        [item] = self.read("attention")["items"]
        self.assertEqual((item["kind"], item["subject"], item["count"]), ("code_missing", "job", 6))

        token = self.scoped("read:job")
        expected = {"dependents": [{"kind": "schedule", "name": "yearly"}], "partial": True}
        self.assertEqual(self.read("code dependents job", token=token), expected)
        self.assertEqual(self.read("attention", token=token)["items"][0]["count"], 1)
        self.put_code("job", "true")
        self.assertEqual(self.read("attention")["items"], [])
        self.assertEqual(self.do("code delete job", token=self.scoped("deploy:job")), "deleted")

    def test_only_an_empty_queue_is_deleted_conditionally(self) -> None:
        self.do("queue post q a")
        self.fails("queue delete q --if-empty", "has messages")
        self.do("queue clear q")
        self.do("queue delete q --if-empty")
        self.fails("queue info q", "not found")
