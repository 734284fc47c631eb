// The Link (protocol.ts) that carries requests by `fetch`: it maps a Request to a route of Go's `Silo.API`, makes one attempt, and turns a
// failure into a MartinelliError. Repeating is left to retry.ts. Iterators arrive as server-sent events. The socket, files and the
// offline store share the settings and the helpers for addresses and tokens.

import type { Json } from "./codec.js";
import { badResponse, disconnected, fromProblem, MartinelliError, type Problem } from "./errors.js";
import { type Link, queryMethod, type Request, type Update } from "./protocol.js";
import type { Carried, SessionTokens } from "./read-your-writes.js";
import { either } from "./retry.js";

/** Settings that both clients have. */
export interface HttpOptions {
  /** Where `Silo.API` is served. A path works in a browser, and fails requests elsewhere. Of several, the client takes the next when one fails. */
  url: string | readonly string[];
  /** The bearer token. A function is asked for each HTTP request and each connection, and when a silo wants a fresh token. */
  token?: string | (() => string | null | undefined | Promise<string | null | undefined>) | undefined;
  /** The milliseconds for a request with all its attempts: 30,000 by default. */
  timeout?: number | undefined;
  /** Replaces the global `fetch`, for example to add headers or `credentials`. */
  fetch?: ((url: string, init: RequestInit) => Promise<Response>) | undefined;
  /** With `readYourWrites()`, the client reads its own writes of global variables after it has moved to another linked region. */
  session?: SessionTokens | undefined;
}

/**
 * Reports whether an address lacks its host. That must not fail the creation of a client, only its requests: a server that renders a page
 * runs the page's modules too.
 */
export function isRelative(address: string): boolean {
  return !/^[a-z][\w+.-]*:/i.test(address);
}

export function noHost(): MartinelliError {
  const message = "The url is relative, and this is not a browser. Give it in full, as in http://127.0.0.1:7000/api";
  return new MartinelliError({ code: "NotSent", message, fate: "not-run" });
}

/** Returns the addresses without a slash at the end. In a browser they are in full. */
export function addressesOf({ url }: HttpOptions): string[] {
  const base = typeof location === "undefined" ? undefined : location.href;
  const all = [url].flat().map((one) => (one && (base || !isRelative(one)) ? new URL(one, base).href : one));
  if (all.length === 0 || !all.every((one) => one && /^(https?:|\.{0,2}\/|[^:]+$)/.test(one))) {
    throw new TypeError("Set url to the http:// or https:// address of Silo.API");
  }
  return all.map((one) => one.replace(/\/$/, ""));
}

export async function tokenOf({ token }: HttpOptions): Promise<string | undefined> {
  return (typeof token === "function" ? await token() : token) ?? undefined;
}

/** Returns the HTTP method, and the path with its query, below the address of the API. */
function route(request: Request): { method: string; path: string } {
  const { op, name, key, method = "", group, size, after } = request;
  // URL normalization drops these path segments, so such a key goes into the query string.
  const isLostInPath = key === "" || key === "." || key === "..";
  const roots: Partial<Record<Request["op"], string>> = { call: "grains", publish: "streams", saga: "sagas", outcome: "outcomes" };
  const isQuery = op === "read" && method === queryMethod;
  const segments = [roots[op] ?? (isQuery ? "queries" : request.isView ? "views" : "variables"), name, isLostInPath ? "-" : key];
  // The last segment is "page" for a page of a view, a saga's signal, or the method. A saga's "start" and "status" have
  // none: they are a POST and a GET of the saga's own path. A query has none either, and is a POST because it has a
  // body.
  if (size) segments.push("page");
  else if (request.signal) segments.push("signals", request.signal, request.round ? String(request.round) : undefined);
  else if (op === "saga" && method === "startAndWait") segments.push("result");
  else if (!isQuery && !["", "start", "status"].includes(method)) segments.push(method);

  const query = new URLSearchParams();
  for (const [field, value] of Object.entries({ key: isLostInPath ? key : undefined, group, size, after })) {
    if (value !== undefined) query.set(field, typeof value === "string" ? value : JSON.stringify(value));
  }
  const path = segments
    .filter((segment) => segment !== undefined)
    .map(encodeURIComponent)
    .join("/");
  const reads = (op === "read" && !isQuery) || op === "keys" || ["status", "data", "result"].includes(method);
  return { method: reads ? "GET" : "POST", path: `/${path}?${query.toString()}`.replace(/\?$/, "") };
}

/** Parses an event, or the body of a response. */
export function parse(text: string, response?: Response): unknown {
  try {
    return JSON.parse(text);
  } catch (cause) {
    // Silos end JSON with a newline. A proxy may end a response normally although its connection to the silo broke.
    const wasCut = response?.headers.get("Content-Type")?.endsWith("json") && !text.endsWith("\n");
    throw wasCut ? disconnected("unknown", cause) : badResponse("unknown", cause);
  }
}

/** Converts an error of `fetch`. Node.js reports when no connection was ever established, but browsers do not. */
export function fetchFailed(thrown: unknown): MartinelliError {
  const wasRefused = (thrown as { cause?: { code?: string } } | null)?.cause?.code === "ECONNREFUSED";
  return disconnected(wasRefused ? "not-run" : "unknown", thrown);
}

export async function errorOf(response: Response): Promise<MartinelliError> {
  const { status, headers } = response;
  const text = await response.text();
  if (headers.get("Content-Type")?.startsWith("application/problem+json")) {
    const problem = parse(text, response) as Partial<Problem>;
    if (problem.fate) return fromProblem(problem as Problem);
  }
  // Unless Go's `silo.Serve` is starting, a proxy has answered. After a timeout or a status from 500 on, it may have passed the request on.
  const isStarting = status === 503 && text === "the server is starting\n";
  const advice = isStarting ? "The server is starting. Try again" : "Check the url and the proxy";
  return new MartinelliError({
    code: "BadStatus",
    message: `${response.url} has answered with ${status ? `status ${status}` : "a redirect"}. ${advice}`,
    fate: isStarting || (status < 500 && status !== 408) ? "not-run" : "unknown",
    status,
    retry: isStarting || status === 429,
    retryAfter: Number(headers.get("Retry-After")) || undefined,
  });
}

/** Carries each request by `fetch`. `socket` is that of the same client, which knows the principal. */
export function httpLink(options: HttpOptions, socket?: Link): Link {
  const addresses = addressesOf(options);
  let current = 0;

  async function open(request: Request, signal: AbortSignal, address: number): Promise<Response> {
    // The fetch that a framework gives to a server may know the page's address.
    if (!options.fetch && isRelative(addresses[address] ?? "")) throw noHost();
    const headers = new Headers();
    let url: string, init: RequestInit, carried: Carried | undefined;
    try {
      const token = tokenOf(options);
      await either(token, signal);
      signal.throwIfAborted();
      const bearer = await token;
      if (bearer) headers.set("Authorization", `Bearer ${bearer}`);
      if (request.once) headers.set("Idempotency-Key", request.once);
      carried = options.session?.carry(socket ? socket.session?.principal : bearer);
      if (carried) {
        headers.set("Martinelli-Session", carried.tokens);
        headers.set("Prefer", "wait=5"); // for the writes of the tokens, as on a socket
      }
      const { method, path } = route(request);
      if (method === "POST") headers.set("Content-Type", "application/json");
      url = `${addresses[address] ?? ""}${path}`;
      // A redirect can turn a write into a read, which would look like success.
      init = { method, headers, signal, redirect: "manual", body: request.body === undefined ? null : JSON.stringify(request.body) };
    } catch (cause) {
      throw new MartinelliError({ code: "NotSent", message: `The request was not sent: ${String(cause)}`, fate: "not-run", cause });
    }
    const response = await (options.fetch ?? fetch)(url, init);
    carried?.answered(response.headers.get("Martinelli-Session"));
    if (response.ok) return response;
    const error = await errorOf(response);
    throw carried?.failed(error) ?? error;
  }

  /** Converts what was thrown. Without an answer, or with a status above 500, later requests go to the next address. */
  function failed(thrown: unknown, address: number): MartinelliError {
    const error = thrown instanceof MartinelliError ? thrown : fetchFailed(thrown);
    if (!error.status || error.status > 500) current = (address + 1) % addresses.length;
    return error;
  }

  return {
    async send(request, signal) {
      const address = current;
      try {
        const response = await open(request, signal, address);
        const text = await response.text();
        // Silos send no empty 200. Some proxies do, for a path that they do not know.
        return text || response.status === 200 ? (parse(text, response) as Json) : null;
      } catch (error) {
        throw failed(error, address);
      }
    },

    async *iterate(request, signal) {
      const address = current;
      try {
        for await (const { event, data } of serverSentEvents(await open(request, signal, address))) {
          signal.throwIfAborted();
          if (event === "end") return;
          if (event === "problem") throw fromProblem(parse(data) as Problem);
          if (!event && data) yield (parse(data) as Update).value ?? null;
        }
        throw disconnected("unknown");
      } catch (error) {
        throw failed(error, address);
      }
    },
  };
}

/** Reads events as silos write them, with one line of data each. */
async function* serverSentEvents(response: Response): AsyncGenerator<{ event: string; data: string }> {
  const reader = response.body?.getReader();
  const decoder = new TextDecoder();
  let rest = "";
  for (;;) {
    const chunk = await reader?.read();
    if (!chunk?.value) return;
    const blocks = (rest + decoder.decode(chunk.value, { stream: true })).split("\n\n");
    rest = blocks.pop() ?? "";
    for (const block of blocks) {
      const lines = block.split("\n");
      const field = (name: string) =>
        lines
          .find((line) => line.startsWith(name))
          ?.slice(name.length)
          .trim() ?? "";
      yield { event: field("event:"), data: field("data:") };
    }
  }
}
