// Chooses the `fetch` for a bus.

import { createRequire } from "node:module";
import { rootCertificates } from "node:tls";
import type { Dispatcher } from "undici";
import { ConfigError } from "./errors.js";
import { type ClientOptions, readText, variable } from "./settings.js";

const GLOBAL_DISPATCHER = Symbol.for("undici.globalDispatcher.2");

/**
 * Node's own, unless it needs an authority or a proxy: only the package undici can set these.
 * Both keep to HTTP/1.1, in which a request can close its connection to a gateway that fails.
 */
export function fetchFor(url: string, options: ClientOptions): typeof fetch {
  if (options.fetch) return options.fetch;
  const { env } = process;
  const { hostname, protocol } = new URL(url);
  const isTls = protocol === "https:";
  const isLoopback = /^(localhost|127(\.\d+){3}|\[::1\])$/.test(hostname);
  const proxy = isTls ? env.https_proxy || env.HTTPS_PROXY : env.http_proxy || env.HTTP_PROXY;
  const isProxied = Boolean(proxy) && !isLoopback;
  const caFile = isTls ? caFileOf(options) : undefined;
  if (!caFile && !isProxied) {
    return (input, init) => fetch(input, isTls ? withoutHttp2(init) : init);
  }

  const tls = caFile ? { ca: authorities(caFile) } : {};
  provideRequire();
  const loaded = import("undici").then((undici) => {
    const dispatcher = isProxied
      ? new undici.EnvHttpProxyAgent({ connect: tls, requestTls: tls, proxyTunnel: isTls })
      : new undici.Agent({ connect: tls });
    return {
      dispatcher: dispatcher.compose(overHttp1),
      fetch: undici.fetch as unknown as typeof fetch,
    };
  });
  // The first request reports a failure.
  loaded.catch(() => {});
  return async (input, init) => {
    const { dispatcher, fetch } = await loaded;
    return fetch(input, { ...init, dispatcher } as unknown as RequestInit);
  };
}

const overHttp1: Dispatcher.DispatcherComposeInterceptor = (dispatch) => (options, handler) =>
  dispatch(Object.assign({ allowH2: false }, options), handler);

/** Keeps the dispatcher that the program has set for all its requests, such as a mock. */
function withoutHttp2(init: RequestInit | undefined): RequestInit | undefined {
  // The undici of Node.js 24 offers no HTTP/2, and takes another kind of dispatcher.
  if (Number.parseInt(process.versions.undici ?? "0", 10) < 8) return init;
  // Node.js creates its dispatcher when a class of `fetch` is first used.
  new Headers();
  const usual: Dispatcher | undefined = Reflect.get(globalThis, GLOBAL_DISPATCHER);
  return { ...init, dispatcher: usual?.compose(overHttp1) } as unknown as RequestInit;
}

/**
 * undici requires Node's own modules. In a bundle that is an ES module, esbuild's `require` throws
 * unless it finds a global one.
 */
function provideRequire(): void {
  try {
    if (typeof require === "function") require("node:tls");
  } catch {
    globalThis.require ??= createRequire(process.execPath);
  }
}

/** Repairs what `cat` makes of files with a byte-order mark, or without a last line end. */
function normalizedPem(bytes: Buffer): string {
  const text = bytes.toString("latin1").replace(/[^ -~\t\r\n]/g, "");
  const lines = text.split(/\r\n?|\n/).map((line) => line.trim());
  return `${lines.join("\n").replace(/^(-----END .*?-----) *(?=.)/gm, "$1\n")}\n`;
}

function authorities(file: string): string[] {
  const pem = readText(file, normalizedPem);
  if (!pem.includes("-----BEGIN CERTIFICATE-----")) {
    throw new ConfigError(`cannot read certificates from ${file}: it has none in PEM`);
  }
  return [...rootCertificates, pem];
}

export function caFileOf(options: ClientOptions): ClientOptions["caFile"] {
  return options.caFile ?? variable("CA_FILE");
}
