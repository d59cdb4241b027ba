import base64, json, os, random, sys, time, urllib.request as web
from http.client import HTTPException

URL = os.environ["STORYBUS_URL"].rstrip("/") + "/"  # such as http://127.0.0.1:8787/v1/
ID, SECRET = os.environ["STORYBUS_CLIENT_ID"], os.environ["STORYBUS_CLIENT_SECRET"]
BASIC = "Basic " + base64.b64encode(f"{ID}:{SECRET}".encode()).decode()
token = None

def post(path, authorization, body):
    request = web.Request(URL + path, body, {"Authorization": authorization})
    try:
        answer = web.urlopen(request, timeout=30)
    except web.HTTPError as refusal:
        answer = refusal
    with answer:
        text = answer.read().decode(errors="replace")
        return answer.status, answer.headers.get("Retry-After", ""), text

def attempt(message):
    global token
    if not token:
        status, after, text = post("oauth/token", BASIC, b"grant_type=client_credentials")
        if 400 <= status < 500 and status not in (408, 429):
            sys.exit(f"cannot log in: {status} {text}")
        if status != 200:
            return status, after, text
        token = "Bearer " + json.loads(text)["access_token"]
    return post("jwt/messages", token, message)

def publish(message):                             # the same bytes, until the bus has decided
    global token
    pause = 0.5
    while True:
        try:
            status, after, text = attempt(message)
            if status == 401 and token:           # the token expired
                token = None
                status, after, text = attempt(message)
        except (OSError, HTTPException) as problem:
            status, after, text = None, "", problem
        if status and status < 500 and status not in (408, 429) and "commit.contention" not in text:
            return status, text
        wait = int(after) if after.isdigit() else pause
        print(f"again in {wait} s:", status, text, file=sys.stderr)
        time.sleep(wait * random.uniform(1, 1.2))
        pause = min(2 * pause, 30)

refused = False
for name in sys.argv[1:]:
    with open(name, "rb") as file:
        status, text = publish(file.read())
    print(status, text)
    refused = refused or status not in (200, 202)
sys.exit(refused)                                 # 1 after a refusal
