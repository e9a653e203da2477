"""The chart's pods, run from the real image by a stand-in for the kubelet."""

import shutil
import ssl

import keda_stand_in
from cloud_support import AWS_ENVIRONMENT, Client, Lab, run
from kubernetes_lab import ControlPlane, Kubelet, Release
from package_support import DockerTest, unique

WORKER = """echo "attempt $TASK_ATTEMPT in $(cat /etc/motd) as $(id -u)"
until [ -e /tmp/finish ]; do sleep 1; done
echo finished
"""


class PodsTest(DockerTest):
    def setUp(self):
        self.image = self.bessemer_image()
        self.lab = Lab(self.addCleanup)
        self.lab.start_moto()
        self.s3 = self.lab.aws("s3")
        region = {"LocationConstraint": AWS_ENVIRONMENT["AWS_REGION"]}
        self.s3.create_bucket(Bucket="backups", CreateBucketConfiguration=region)
        ControlPlane(self.lab)
        self.identity, self.recipient = self.lab.age_key()
        self.values = {
            "image": {"repository": self.image, "tag": "latest"},
            "env": [{"name": name, "value": text} for name, text in AWS_ENVIRONMENT.items()],
        }

    def start_release(self, release, subnet, **values):
        kubelet = Kubelet(release, self.image, [f"10.42.{subnet}.{host}" for host in (1, 2, 3)])
        release.upgrade(self.values | values)
        inside = [
            *["docker", "run", "--rm", "--user=0", f"--volume={release.files}:{release.files}:ro"],
            *["--env=BESSEMER_URL", "--env=BESSEMER_CA_FILE", "--env=BESSEMER_TOKEN"],
        ]
        # A client pod, which has the nodes' names.
        sleep = ["--entrypoint=sleep", self.image, "3600"]
        sandbox = self.lab.container("--network=none", *kubelet.add_hosts, *sleep)
        self.lab.connect(sandbox, f"10.42.{subnet}.100")
        inside += ["--interactive", f"--network=container:{sandbox}", "--entrypoint=", self.image]
        urls = ",".join(f"https://{host}:8080" for host in release.hosts)
        client = Client(self.lab, release.files, urls, inside)
        self.wait_healthy(kubelet, client, [1, 2, 3])
        return kubelet, client

    def wait_healthy(self, kubelet, client, ids):
        kubelet.run_until(
            f"nodes {ids} are healthy",
            lambda: kubelet.ready_counts[-1] == 3 and client.healthy_ids() == ids,
        )

    def backups(self):
        listing = self.s3.list_objects_v2(Bucket="backups")
        return {f"s3://backups/{entry['Key']}" for entry in listing.get("Contents", [])}

    def test_a_cluster_forms_upgrades_heals_and_restores_into_a_new_release(self):
        release = Release(self.lab, "old")
        kubelet, client = self.start_release(release, 1)
        client.create_data()
        with self.subTest("probes pass, and a node has only its own private files"):
            pod = kubelet.pods["mq-0"]
            self.assertTrue(pod.probe("startupProbe") and pod.probe("livenessProbe"))
            check = ["bessemer", "config", "check", "--config", "/etc/bessemer/bessemer.toml"]
            done = run("docker", "exec", pod.containers["node"], *check, check=False)
            self.assertEqual(done.returncode, 0, done.stderr)
            self.assertNotIn("readable by other users", done.stdout + done.stderr)
        with self.subTest("a renewed certificate needs no restart"):
            self.check_renewal(release, kubelet)
        with self.subTest("an upgrade restarts one node at a time"):
            self.check_upgrade(release, kubelet)
            self.assertIn("an-order", client.messages(client.project))
        with self.subTest("a node that lost its volume is replaced"):
            self.check_replacement(release, kubelet, client)

        kubelet.run_until("a backup", self.backups)
        for pod in kubelet.pods.values():
            pod.stop()
        self.check_restore(max(self.backups()), release.files, client.project)

    def check_renewal(self, release, kubelet):
        pod = kubelet.pods["mq-1"]
        self.lab.run("bessemer", "cluster", "renew", "--out", release.files)
        release.apply_secret()
        pod.update_volumes()
        renewed = (release.files / "node-2/node.pem").read_text()
        kubelet.run_until(
            "the new certificate is served",
            lambda: ssl.get_server_certificate((pod.ip, 8080)).strip() in renewed,
        )
        self.assertEqual(kubelet.exits, [])

    def check_upgrade(self, release, kubelet):
        kubelet.ready_counts.clear()
        backup = {"target": "s3://backups/mq/", "recipients": [self.recipient]}
        release.upgrade(self.values | {"backup": backup})
        kubelet.run_until(
            "all pods are new and ready",
            lambda: len(kubelet.exits) == 6 and kubelet.ready_counts[-1] == 3,
        )
        self.assertEqual(min(kubelet.ready_counts), 2)
        self.assertEqual(kubelet.exits, ["0"] * 6)

    def check_replacement(self, release, kubelet, client):
        host, old = release.hosts[1], kubelet.pods["mq-1"]
        add = ["bessemer", "cluster", "add-node", host, "--replaces", 2, "--out", release.files]
        self.lab.run(*add)
        release.apply_secret()
        release.kubectl("delete", "--wait=false", "pvc/data-mq-1", "pod/mq-1")
        kubelet.run_until(
            "the new node runs",
            lambda: (pod := kubelet.pods.get("mq-1", old)) != old and pod.probe("livenessProbe"),
        )
        addresses = ["--peer", f"{host}:7080", "--http", f"{host}:8080"]
        client("cluster", "replace", 2, "--by", 4, *addresses)
        self.wait_healthy(kubelet, client, [1, 3, 4])

    def check_restore(self, source, old_files, project):
        release = Release(self.lab, "new")
        for path in release.files.rglob("encryption.key"):
            path.write_text(path.read_text() + (old_files / "encryption.key").read_text())
        release.apply_secret()
        stored = self.s3.get_object(Bucket="backups", Key=source.removeprefix("s3://backups/"))
        self.assertIn(b"age-encryption.org/v1", stored["Body"].read())
        release.kubectl(
            "create", "secret", "generic", "key", f"--from-file=identity={self.identity}"
        )
        restore = {"source": source, "identitySecret": "key"}
        kubelet, client = self.start_release(release, 2, restore=restore)
        self.assertIn("an-order", client.messages(project))
        self.assertEqual(kubelet.pods["mq-0"].init_log.count("paused until"), 2)

        # A pod that restarts keeps its data and needs no key, although the restore is configured.
        release.kubectl("delete", "--wait=false", "secret/key", "pod/mq-0")
        kubelet.run_until("the pod stops", lambda: kubelet.exits)
        self.wait_healthy(kubelet, client, [1, 2, 3])

    def own_image(self):
        """An image with neither Bessemer nor a C library."""
        root, name = self.lab.directory / "own", unique("own")
        for directory in ("bin", "etc"):
            (root / directory).mkdir(parents=True)
        (root / "etc/motd").write_text("my image")
        shutil.copy("/bin/busybox", root / "bin")
        for program in ("sh", "cat", "id", "sleep"):
            (root / "bin" / program).symlink_to("busybox")
        run("tar", "-C", root, "-cf", f"{root}.tar", ".")
        self.remove_later("rmi", name)
        run("docker", "import", f"{root}.tar", name)
        return name

    def test_runners_scale_from_zero_in_their_own_image_and_drain(self):
        keda_stand_in.install(self.lab)
        release, name = Release(self.lab, "tasks"), "mq-runner-media"
        kubelet, client = self.start_release(release, 3)
        client.create_data()
        client("pool", "set", "media", "--project-only", client.project)
        files = ["--from-file=token=/dev/stdin", f"--from-file={release.files}/ca.pem"]
        token = client("pool", "token", "media").strip()
        release.kubectl("create", "secret", "generic", name, *files, input=token)
        pool = {"image": self.own_image(), "slots": 2, "keda": {"max": 5}, "drainSeconds": 600}
        release.upgrade(self.values | {"runners": {"media": pool}})
        self.assertEqual(keda_stand_in.scale(kubelet, name), 0)

        worker = release.files / "worker.sh"
        worker.write_text(WORKER)
        other = ["--project", client("project", "create", "other").strip()]
        client("code", "upload", "work", worker, *other)
        refused = client("task", "submit", "work", "--pool=media", *other, check=False)
        self.assertIn("restricted", refused.stderr.lower())
        client.in_project("code", "upload", "work", worker)
        tasks = [client.submit("work", "media") for _ in range(3)]
        self.assertEqual(keda_stand_in.scale(kubelet, name), 2)
        kubelet.run_until(
            "both runners are ready, and all tasks run",
            lambda: kubelet.ready_counts[-1] == 5 and all(map(client.log, tasks)),
        )
        runners = [pod for pod in kubelet.pods.values() if not pod.is_node]
        self.assertTrue(runners[0].probe("livenessProbe"))

        release.kubectl("scale", "deployment", name, "--replicas=1")
        kubelet.run_until("a busy runner drains", lambda: "draining" in client("runner", "list"))
        for pod in runners:
            (pod.volumes["bessemer-tmp"] / "finish").touch()
        kubelet.run_until("no demand", lambda: keda_stand_in.scale(kubelet, name) == 0)
        kubelet.run_until("no runners", lambda: len(kubelet.pods) == 3)
        self.assertEqual([stop.result() for stop in kubelet.terminating], [["0"], ["0"]])
        for task in tasks:
            self.assertEqual(client.log(task), "attempt 1 in my image as 65532\nfinished\n")
        self.assertEqual(kubelet.exits, [])
