"""asgi-idempotency-header with its defaults."""

import os

import uvicorn
from booking import book
from fastapi import FastAPI
from idempotency_header_middleware import IdempotencyHeaderMiddleware
from idempotency_header_middleware.backends import MemoryBackend

app = FastAPI()
app.add_middleware(IdempotencyHeaderMiddleware, backend=MemoryBackend())
app.post("/payments", status_code=201)(book)
uvicorn.run(app, host="127.0.0.1", port=int(os.environ["PORT"]))
