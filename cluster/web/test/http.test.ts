import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import type { AddressInfo } from "node:net";
import { test } from "node:test";

import { createHttpClient } from "../src/index.js";
import { Account, Checkout, Items, Room } from "./app.js";
import { problem, simulateTime } from "./scripted.js";

/** Returns a client that gets these answers, and takes them out of the array. */
function answering(answers: Response[]) {
  return createHttpClient({ url: "http://127.0.0.1/api", fetch: () => Promise.resolve(answers.shift() ?? assert.fail("a try too many")) });
}

for (const [status, code, fate] of [
  [200, "BadResponse", "unknown"],
  [404, "BadStatus", "not-run"],
  [408, "BadStatus", "unknown"],
  [503, "BadStatus", "unknown"],
] as const) {
  test(`a proxy's page with status ${status} has the fate ${fate}`, async () => {
    await assert.rejects(
      answering([new Response("<html>", { status })])
        .grain(Account("a"))
        .deposit(1n),
      { code, fate },
    );
  });
}

test("a retry waits as long as the server asks", async (t) => {
  const pass = simulateTime(t);
  const answers = [new Response("", { status: 429, headers: { "Retry-After": "3" } }), new Response("1")];
  const call = answering(answers).grain(Account("a")).deposit(1n);
  await pass(3000);
  assert.equal(answers.length, 1);
  await pass(250);
  assert.equal(await call, 1n);
});

const order = { account: "a", item: "tea", price: 1n, approvedBy: "" };

test("a wait repeats its start only within the client's timeout", async (t) => {
  const pass = simulateTime(t);
  const sent: string[] = [];
  const fetch = (url: string, { method = "", signal }: RequestInit) =>
    new Promise<Response>((resolve, reject) => {
      sent.push(`${method} ${new URL(url).pathname}`);
      signal?.addEventListener("abort", () => reject(new Error("aborted")));
      if (method === "GET") resolve(Response.json({ ...order, price: 1 }));
    });
  const result = createHttpClient({ url: "http://127.0.0.1/api", fetch }).saga(Checkout("1")).wait({ start: order });
  await pass(31_000);
  assert.deepEqual(await result, order);
  assert.deepEqual(sent, ["POST /api/sagas/checkout/1/result", "GET /api/sagas/checkout/1/result"]);
});

test("a run that has started is not reported as not run when its wait is cut off", async (t) => {
  const pass = simulateTime(t);
  const refusal = (status: number, fields: object) =>
    new Response(JSON.stringify({ status, detail: "", ...fields }), { status, headers: { "Content-Type": "application/problem+json" } });
  const answers = [refusal(503, { name: "Unavailable", fate: "unknown", retry: true }), refusal(403, { name: "Denied", fate: "not-run" })];
  const refused = assert.rejects(answering(answers).saga(Checkout("1")).wait({ start: order }), { code: "Denied", fate: "unknown" });
  await pass(1000);
  await refused;
});

test("an iterator whose response breaks off does not look complete", async () => {
  const body = new ReadableStream<Uint8Array>({
    start(controller) {
      for (const byte of Buffer.from(': hello\n\ndata: {"value":1}\n\ndata: {"val')) controller.enqueue(Uint8Array.of(byte));
      controller.close();
    },
  });
  const room = answering([new Response(body)]).grain(Room("a"));
  const results = room.count(2, 0)[Symbol.asyncIterator]();
  assert.equal((await results.next()).value, 1);
  await assert.rejects(results.next(), { code: "Disconnected", fate: "unknown" });
});

test("an answer that a proxy has cut off counts as a lost connection", async (t) => {
  const pass = simulateTime(t);
  const cut = () => new Response('"12', { headers: { "Content-Type": "application/json" } });
  const account = answering([cut(), cut(), new Response('"123"\n')]).grain(Account("a"));
  await assert.rejects(account.deposit(1n), { code: "Disconnected", fate: "unknown" });
  assert.equal((await Promise.all([account.balance(), pass(250)]))[0], 123n);
});

test("a call is repeated while the server starts, and the caller's own key stays in doubt", async (t) => {
  const pass = simulateTime(t);
  const fetch = () => Promise.resolve(new Response("the server is starting\n", { status: 503 }));
  const client = createHttpClient({ url: "http://127.0.0.1/api", timeout: 1000, fetch });
  for (const [idempotencyKey, fate] of [
    [undefined, "not-run"],
    [true, "not-run"],
    ["3735928559-48879-2882400001-305419896", "unknown"],
  ] as const) {
    await Promise.all([assert.rejects(client.grain(Account("a"), { idempotencyKey }).deposit(1n), { code: "Timeout", fate }), pass(1000)]);
  }
});

test("a wrong url is refused at once", () => {
  for (const url of ["", [], "localhost:7000", "127.0.0.1:7000/api", "ws://127.0.0.1/api"])
    assert.throws(() => createHttpClient({ url }), TypeError);
});

test("a write does not succeed by a proxy's redirect or empty answer", async (t) => {
  const proxy = createServer(({ method }, response) => response.writeHead(method === "GET" ? 200 : 301, { Location: "/moved" }).end("[]"));
  await once(proxy.listen(0, "127.0.0.1"), "listening");
  t.after(() => proxy.close().closeAllConnections());
  const client = createHttpClient({ url: `http://127.0.0.1:${(proxy.address() as AddressInfo).port}` });
  await assert.rejects(client.variable(Items("a")).add("x"), { code: "BadStatus", fate: "not-run" });
  const items = answering([new Response("")]).variable(Items("a"));
  await assert.rejects(items.add("x"), { code: "BadResponse" });
});

test("a method's error that comes after the signal keeps its fate", async () => {
  const cancel = new AbortController();
  const fetch = () => {
    cancel.abort();
    const headers = { "Content-Type": "application/problem+json" };
    return Promise.resolve(Response.json(problem("Failed", "run"), { status: 422, headers }));
  };
  const account = createHttpClient({ url: "http://127.0.0.1/api", fetch }).grain(Account("a"), { signal: cancel.signal });
  await assert.rejects(account.deposit(1n), { code: "Failed", fate: "run" });
});
