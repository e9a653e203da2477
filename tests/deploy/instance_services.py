"""A stand-in for what moto lacks: one instance's metadata, and Auto Scaling's lifecycle actions."""

import http.server
import threading
import urllib.parse

from cloud_support import GATEWAY

TOKEN = "a-session"


class Handler(http.server.BaseHTTPRequestHandler):
    def respond(self, status, text=""):
        self.send_response(status)
        self.send_header("Content-Length", str(len(text)))
        self.end_headers()
        self.wfile.write(text.encode())

    def do_PUT(self):
        has_lifetime = "X-aws-ec2-metadata-token-ttl-seconds" in self.headers
        self.respond(200 if has_lifetime and self.path == "/latest/api/token" else 400, TOKEN)

    def do_GET(self):
        item = self.server.metadata.get(self.path.removeprefix("/latest/meta-data/"), "")
        if self.headers["X-aws-ec2-metadata-token"] != TOKEN:
            self.respond(401)
        else:
            self.respond(200 if item else 404, item)

    def do_POST(self):
        body = self.rfile.read(int(self.headers["Content-Length"])).decode()
        request = dict(urllib.parse.parse_qsl(body))
        action = request["Action"]
        self.server.actions[action] = request
        self.respond(200, f"<{action}Response><{action}Result/></{action}Response>")

    def log_message(self, *_):
        pass


class InstanceServices(http.server.ThreadingHTTPServer):
    def __init__(self, lab):
        super().__init__((GATEWAY, 0), Handler)
        self.url = f"http://{GATEWAY}:{self.server_port}"
        self.metadata = {"instance-id": "i-0a", "autoscaling/target-lifecycle-state": "InService"}
        self.actions = {}
        threading.Thread(target=self.serve_forever, daemon=True).start()
        lab.add_cleanup(self.server_close)
        lab.add_cleanup(self.shutdown)

    def drop_in(self):
        """A script that points a machine's bessemer-fleet.service here."""
        directory = "/etc/systemd/system/bessemer-fleet.service.d"
        variables = f"AWS_ENDPOINT_URL={self.url} AWS_EC2_METADATA_SERVICE_ENDPOINT={self.url}"
        text = f"[Service]\nEnvironment={variables}"
        return f"mkdir {directory}; echo '{text}' > {directory}/test.conf\n"
