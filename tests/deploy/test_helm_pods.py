"""The chart's pods, run from the real image by a stand-in for the kubelet."""

import ssl

from cloud_support import AWS_ENVIRONMENT, Client, Lab, run
from kubernetes_lab import ControlPlane, Kubelet, Release
from package_support import DockerTest


class PodsTest(DockerTest):
    def setUp(self):
        self.image = self.bessemer_image()
        self.lab = Lab(self.addCleanup)
        self.lab.start_moto()
        self.s3 = self.lab.aws("s3")
        region = {"LocationConstraint": AWS_ENVIRONMENT["AWS_REGION"]}
        self.s3.create_bucket(Bucket="backups", CreateBucketConfiguration=region)
        ControlPlane(self.lab)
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
        release.upgrade(self.values | {"backup": {"target": "s3://backups/mq/"}})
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
        kubelet, client = self.start_release(release, 2, restore={"source": source})
        self.assertIn("an-order", client.messages(project))
        self.assertEqual(kubelet.pods["mq-0"].init_log.count("paused until"), 2)

        # A pod that restarts keeps its data, although the restore is still configured.
        release.kubectl("delete", "--wait=false", "pod/mq-0")
        kubelet.run_until("the pod stops", lambda: kubelet.exits)
        self.wait_healthy(kubelet, client, [1, 2, 3])
