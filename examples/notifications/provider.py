"""Stands in for a notification provider, and prints its URL.

It refuses the text "invalid", and throttles every other request with the text "busy".
"""

import http.server
import itertools

BUSY = itertools.cycle([429, 204])


class Provider(http.server.BaseHTTPRequestHandler):
    def do_POST(self) -> None:
        text = self.rfile.read(int(self.headers["Content-Length"]))
        status = next(BUSY) if text == b"busy" else 400 if text == b"invalid" else 204
        self.send_response_only(status)
        if status == 429:
            self.send_header("Retry-After", "1")
        self.end_headers()


server = http.server.HTTPServer(("127.0.0.1", 0), Provider)
print(f"http://127.0.0.1:{server.server_port}", flush=True)
server.serve_forever()
