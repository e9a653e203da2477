"""An unreliable job service. Prints its URL, and stops after 10 minutes.

POST /jobs  runs the job whose id is the body. The first request for each message gets 503, and
            jobs named `report-*` get 500 until the fix.
POST /fix   deploys that fix
GET  /jobs  the jobs that ran
"""

import http.server
import threading

seen: set[str] = set()
# By webhook-id, which is the same in every attempt.
done: dict[str, str] = {}
fixed = threading.Event()


def run(webhook_id: str, job: str) -> int:
    if webhook_id in done:
        return 200  # Delivery is at least once: a repeat must not run the job again.
    if webhook_id not in seen:
        seen.add(webhook_id)
        return 503
    if job.startswith("report-") and not fixed.is_set():
        return 500
    done[webhook_id] = job
    return 200


class Handler(http.server.BaseHTTPRequestHandler):
    timeout = 10

    def do_POST(self) -> None:
        if self.path == "/fix":
            fixed.set()
            self.send_response(200)
        else:
            job = self.rfile.read(int(self.headers["Content-Length"])).decode()
            self.send_response(run(self.headers["webhook-id"], job))
        self.end_headers()

    def do_GET(self) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write(f"ran: {' '.join(sorted(done.values()))}\n".encode())

    def log_message(self, format: str, *args: object) -> None:
        pass


# It serves one request at a time, so `run` needs no lock.
server = http.server.HTTPServer(("127.0.0.1", 0), Handler)
print(f"http://127.0.0.1:{server.server_port}", flush=True)
threading.Thread(target=server.serve_forever, daemon=True).start()
threading.Event().wait(600)
