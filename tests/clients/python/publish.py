import json
import os

from httpx import Timeout
from storybus_client import AuthenticatedClient, Client
from storybus_client.api.publish import message_publish_by_token
from storybus_client.api.tokens import token_issue
from storybus_client.models import Envelope, Refused, TokenForm, TokenFormGrantType

url = os.environ["STORYBUS_URL"].rstrip("/")
client = os.environ["STORYBUS_CLIENT_ID"], os.environ["STORYBUS_CLIENT_SECRET"]
form = TokenForm(TokenFormGrantType.CLIENT_CREDENTIALS, *client)
timeout = Timeout(30)
token = token_issue.sync(client=Client(url, timeout=timeout), body=form).access_token
bus = AuthenticatedClient(url, token, timeout=timeout)

with open("message.json", encoding="utf-8") as file:
    message = Envelope.from_dict(json.load(file))
answer = message_publish_by_token.sync(client=bus, body=message)
if isinstance(answer, Refused):
    print("refused", answer.violations[0].rule)
else:
    print("duplicate" if answer.duplicate else "published", answer.message_id)
