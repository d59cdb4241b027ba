import base64, json, os, signal, time, uuid, urllib.request as web
from http.client import HTTPException

URL = os.environ["STORYBUS_URL"].rstrip("/") + "/"  # such as http://127.0.0.1:8787/v1/
ID, SECRET = os.environ["STORYBUS_CLIENT_ID"], os.environ["STORYBUS_CLIENT_SECRET"]

def call(path, authorization, body=None):
    request = web.Request(URL + path, body, {"Authorization": authorization})
    with web.urlopen(request, timeout=30) as answer:
        return json.load(answer)

def log_in():
    basic = "Basic " + base64.b64encode(f"{ID}:{SECRET}".encode()).decode()
    token = call("oauth/token", basic, b"grant_type=client_credentials")["access_token"]
    claims = json.loads(base64.urlsafe_b64decode(token.split(".")[1] + "=="))
    return "Bearer " + token, f"tenants/{claims['tenant']}/consumers/{ID}/"

class Unusable(Exception):                        # for a message that can never be processed
    pass

def handle(envelope):                             # your work; the same message may come again
    print(envelope["message_type"], envelope["message_id"], flush=True)

def settle(envelope):
    try:
        handle(envelope)
        return "ack", {}
    except Unusable as problem:                   # it becomes a dead letter, and its story goes on
        return "reject", {"reason": str(problem)[:1000] or "unusable"}
    except Exception as problem:                  # it failed now, and comes again in 30 s
        print("failed:", envelope["message_id"], repr(problem), flush=True)
        return "nack", {"delay_seconds": 30}

signal.signal(signal.SIGINT, signal.SIG_DFL)      # Ctrl-C ends the program quietly
session = attempt = None
while True:
    try:
        token, queue = session = session or log_in()
        attempt = attempt or uuid.uuid4().hex     # after a lost answer, it gets the same message
        answer = call(f"{queue}messages?wait=20&max=1&attempt={attempt}", token)
        attempt = None
        for message in answer["messages"]:
            verb, more = settle(message["envelope"])
            body = {"receipt_handles": [message["receipt_handle"]], **more}
            call(queue + verb, token, json.dumps(body).encode())
    except (OSError, HTTPException) as problem:   # no connection, or a refusal: the token expired
        print("again in 5 s:", problem, flush=True)
        session = None
        time.sleep(5)
