"""Stand-ins for a stream and a document store. Prints its URL, and stops after 10 minutes.

POST /stream          publishes the request body as a post
GET  /stream?after=N  up to 100 later posts as JSON lines; waits a second for the first
PUT  /store/ID        creates or replaces a document
GET  /store           one line for each document
"""

import http.server
import json
import threading
import urllib.parse

posts: list[dict[str, object]] = []
documents: dict[int, dict[str, object]] = {}
changed = threading.Condition()


class Handler(http.server.BaseHTTPRequestHandler):
    def body(self) -> str:
        return self.rfile.read(int(self.headers["Content-Length"])).decode()

    def respond(self, lines: list[str]) -> None:
        self.send_response(200)
        self.end_headers()
        self.wfile.write("".join(f"{line}\n" for line in lines).encode())

    def do_POST(self) -> None:
        text = self.body()
        with changed:
            posts.append({"id": len(posts) + 1, "text": text})
            changed.notify_all()
        self.respond([])

    def do_PUT(self) -> None:
        document = json.loads(self.body())
        with changed:
            documents[int(self.path.removeprefix("/store/"))] = document
        self.respond([])

    def do_GET(self) -> None:
        url = urllib.parse.urlsplit(self.path)
        with changed:
            if url.path == "/stream":
                after = int(dict(urllib.parse.parse_qsl(url.query)).get("after", "0"))
                changed.wait_for(lambda: len(posts) > after, timeout=1)
                lines = [json.dumps(post) for post in posts[after : after + 100]]
            else:
                line = "{id} {verdict} {text}"
                lines = [line.format_map(documents[key]) for key in sorted(documents)]
        self.respond(lines)

    def log_message(self, format: str, *args: object) -> None:
        pass


server = http.server.ThreadingHTTPServer(("127.0.0.1", 0), Handler)
print(f"http://127.0.0.1:{server.server_port}", flush=True)
threading.Thread(target=server.serve_forever, daemon=True).start()
threading.Event().wait(600)
