import os
from http.server import BaseHTTPRequestHandler, HTTPServer
from standardwebhooks import Webhook

webhook = Webhook(os.environ["WEBHOOK_SECRET"])
handled = set()  # in a real program, a table of your database

class Endpoint(BaseHTTPRequestHandler):
    def do_POST(self):
        body = self.rfile.read(int(self.headers["content-length"]))
        try:
            envelope = webhook.verify(body, dict(self.headers))
        except Exception:
            return self.send_error(401)
        key = self.headers["webhook-id"], self.headers["storybus-redelivery"]
        if key not in handled:
            print(envelope["message_id"], envelope["message_type"], flush=True)
            handled.add(key)
        self.send_response(204)
        self.end_headers()

HTTPServer(("127.0.0.1", int(os.environ.get("PORT", 3000))), Endpoint).serve_forever()
