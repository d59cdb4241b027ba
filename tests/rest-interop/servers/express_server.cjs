// express-idempotency with its defaults.

const express = require("express");
const { getSharedIdempotencyService, idempotency } = require("express-idempotency");

async function pay(request, response) {
  if (getSharedIdempotencyService().isHit(request)) return;
  const body = JSON.stringify(request.body);
  const { ok } = await fetch(process.env.LEDGER, { method: "POST", body });
  response.status(ok ? 201 : 500).json({ paid: ok });
}

express()
  .post("/payments", express.json(), idempotency(), pay)
  .listen(Number(process.env.PORT), "127.0.0.1");
