"""A stand-in for Slack: `slack.py URL TEXT` sends a signed slash command and prints the reply."""

import hmac
import os
import sys
import time
import urllib.error
import urllib.parse
import urllib.request

url, text = sys.argv[1:]
body = urllib.parse.urlencode({"command": "/backlog", "text": text, "user_name": "ada"})
timestamp = str(int(time.time()))
key = os.environ["SLACK_SIGNING_SECRET"].encode()
signature = hmac.new(key, f"v0:{timestamp}:{body}".encode(), "sha256").hexdigest()
headers = {"X-Slack-Request-Timestamp": timestamp, "X-Slack-Signature": f"v0={signature}"}
request = urllib.request.Request(url, body.encode(), headers)
try:
    with urllib.request.urlopen(request, timeout=60) as response:
        print(response.status, response.headers.get_content_type(), response.read().decode())
except urllib.error.HTTPError as error:
    print(error.code)
