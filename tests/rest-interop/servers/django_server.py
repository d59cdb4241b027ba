"""django-idempotency-key with its keys in Django's cache, and otherwise with its defaults."""

import json
import os

from booking import book
from django.conf import settings
from django.core.servers.basehttp import WSGIServer, run
from django.core.wsgi import get_wsgi_application
from django.http import HttpRequest, JsonResponse
from django.urls import path


def pay(request: HttpRequest) -> JsonResponse:
    return JsonResponse(book(json.loads(request.body)), status=201)


settings.configure(
    ALLOWED_HOSTS=["127.0.0.1"],
    IDEMPOTENCY_KEY={"STORAGE": {"CLASS": "idempotency_key.storage.CacheKeyStorage"}},
    MIDDLEWARE=["idempotency_key.middleware.IdempotencyKeyMiddleware"],
    ROOT_URLCONF=__name__,
    SECRET_KEY="unused",
)
urlpatterns = [path("payments", pay)]
WSGIServer.request_queue_size = 128
run("127.0.0.1", int(os.environ["PORT"]), get_wsgi_application(), threading=True)
