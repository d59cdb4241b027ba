import os

from httpx import Timeout
from storybus_client import AuthenticatedClient, Client
from storybus_client.api.pull import message_ack, message_receive
from storybus_client.api.tokens import token_issue
from storybus_client.models import Ack, TokenForm, TokenFormGrantType

url, workspace = os.environ["STORYBUS_URL"].rstrip("/"), os.environ["STORYBUS_WORKSPACE"]
client = os.environ["STORYBUS_CLIENT_ID"], os.environ["STORYBUS_CLIENT_SECRET"]
form = TokenForm(TokenFormGrantType.CLIENT_CREDENTIALS, *client)
timeout = Timeout(30)
token = token_issue.sync(client=Client(url, timeout=timeout), body=form).access_token
bus = AuthenticatedClient(url, token, timeout=timeout)

received = message_receive.sync(workspace, client[0], client=bus)
for delivery in received.messages:
    print("received", delivery.envelope["message_id"])
    handles = Ack([delivery.receipt_handle])
    settled = message_ack.sync(workspace, client[0], client=bus, body=handles)
    print("acknowledged", len(settled.ok))
