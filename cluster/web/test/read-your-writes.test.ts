import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { createHttpClient, readYourWrites } from "../src/index.js";
import { Account, Items } from "./app.js";
import { problem, scripted, settle, simulateTime } from "./scripted.js";

/** A request that waits for the test's answer. */
interface Asked {
  url: string;
  headers: Headers;
  answer(response: Response): void;
}

function withToken(token: string): Response {
  return new Response("1\n", { headers: { "Martinelli-Session": token } });
}

function refusal(status: number, name: string, more: object = {}): Response {
  const headers = { "Content-Type": "application/problem+json" };
  return new Response(JSON.stringify(problem(name, "not-run", { status, ...more })), { status, headers });
}

/** Returns an HTTP client of two regions, whose answers the test gives. */
function overHttp(t: TestContext, hasSession = true) {
  const pass = simulateTime(t);
  const asked: Asked[] = [];
  const page = { user: "ada", losses: 0 };
  const session = readYourWrites({ onLost: () => page.losses++ });
  const client = createHttpClient({
    url: ["http://127.0.0.1/eu", "http://127.0.0.1/us"],
    token: () => page.user,
    session: hasSession ? session : undefined,
    fetch: (url, init) =>
      new Promise((answer, reject) => {
        init.signal?.addEventListener("abort", () => reject(new Error("aborted")));
        asked.push({ url, headers: new Headers(init.headers), answer });
      }),
  });
  const deposit = (timeout?: number) => client.grain(Account("a"), { timeout }).deposit(1n);
  /** Returns the next request, which must carry these tokens. */
  async function expect(tokens: string | null): Promise<Asked> {
    await settle();
    const request = asked.shift() ?? assert.fail("no request was sent");
    assert.equal(request.headers.get("Martinelli-Session"), tokens);
    return request;
  }
  async function exchange(tokens: string | null, next: string): Promise<void> {
    const call = deposit();
    (await expect(tokens)).answer(withToken(next));
    await call;
  }
  return { page, session, pass, deposit, expect, exchange };
}

test("a client without the option sends no session token", async (t) => {
  const { exchange } = overHttp(t, false);
  await exchange(null, "t1");
  await exchange(null, "t2");
});

test("the token of an answer goes to the next region", async (t) => {
  const { pass, deposit, expect, exchange } = overHttp(t);
  await exchange("new", "t1");
  const call = deposit();
  (await expect("t1")).answer(refusal(503, "TryAgain", { retry: true }));
  await pass(250);
  const second = await expect("t1");
  assert.match(second.url, /\/us\//);
  assert.equal(second.headers.get("Prefer"), "wait=5");
  second.answer(withToken("t2"));
  await call;
  await exchange("t2", "t3");
});

test("a late answer does not replace the token of a concurrent request", async (t) => {
  const { deposit, expect, exchange } = overHttp(t);
  const calls = [deposit(), deposit()];
  const [first, second] = [await expect("new"), await expect("new")];
  second.answer(withToken("newer"));
  await settle();
  first.answer(withToken("older"));
  await Promise.all(calls);
  await exchange("newer,older", "both");

  const many = Array.from({ length: 20 }, () => deposit());
  const requests: Asked[] = [];
  while (requests.length < many.length) requests.push(await expect("both"));
  for (const [i, request] of requests.entries()) request.answer(withToken(String(i)));
  await Promise.all(many);
  await exchange("12,13,14,15,16,17,18,19", "all");
});

for (const [name, status, more] of [
  ["Behind", 503, { retry: true, retryAfter: 1 }],
  ["SessionLost", 410, {}],
  ["BadRequest", 400, { field: "Martinelli-Session" }],
] as const) {
  test(`after ${name} the request goes on without its token`, async (t) => {
    const { page, pass, deposit, expect, exchange } = overHttp(t);
    await exchange("new", "t1");
    const call = deposit();
    (await expect("t1")).answer(refusal(status, name, more));
    await pass(250);
    const again = await expect("new");
    assert.match(again.url, /\/eu\//);
    again.answer(withToken("t2"));
    assert.equal(await call, 1n);
    assert.equal(page.losses, 1);
  });
}

test("a call that may have run is not repeated for its token", async (t) => {
  const { deposit, expect, exchange } = overHttp(t);
  await exchange("new", "t1");
  const call = deposit();
  (await expect("t1")).answer(refusal(410, "SessionLost", { fate: "unknown" }));
  await assert.rejects(call, { code: "SessionLost", fate: "unknown" });
});

test("the token of a region without a majority is reported, and not sent", async (t) => {
  const { page, exchange } = overHttp(t);
  await exchange("new", "t1");
  await exchange("t1", "lost");
  assert.equal(page.losses, 1);
  await exchange("t1", "t2");
});

test("a token expires if its requests time out before a silo refuses it", async (t) => {
  const { pass, deposit, expect, exchange } = overHttp(t);
  await exchange("new", "t1");
  const call = assert.rejects(deposit(1000), { code: "Timeout" });
  await expect("t1");
  await pass(61_000);
  await call;
  await exchange("new", "t2");
});

test("the next user gets no token of the previous one, even from a late answer", async (t) => {
  const { page, session, deposit, expect, exchange } = overHttp(t);
  await exchange("new", "ada1");
  const call = deposit();
  const late = await expect("ada1");
  page.user = "bob";
  await exchange("new", "bob1");
  late.answer(withToken("ada2"));
  await call;
  await exchange("bob1", "bob2");
  session.clear();
  await exchange("new", "t1");
});

/** Returns a live client that has the token t1 from a write in the region eu. */
async function afterWrite(t: TestContext) {
  const page = { losses: 0 };
  const { client, silo, pass } = scripted(t, { session: readYourWrites({ onLost: () => page.losses++ }) });
  const welcome = (principal: string, cluster: string) => silo.welcome(principal, cluster, { sessions: true });
  client.watch(Items("a"), () => undefined, assert.ifError);
  await welcome("ada", "eu");
  assert.equal((await silo.take("watch")).session, "new");
  const written = client.variable(Items("a")).add("tea");
  await silo.say({ id: (await silo.take("write")).id, result: null, session: "t1" });
  await written;
  return { page, client, silo, pass, welcome };
}

test("a watch that moves to another region carries the token, and goes on without it if it must", async (t) => {
  const { page, client, silo, pass, welcome } = await afterWrite(t);
  await silo.cut();
  await welcome("ada", "us");
  const watch = await silo.take("watch");
  assert.equal(watch.session, "t1");
  await silo.say({ id: watch.id, error: problem("SessionLost", "not-run", { status: 410 }) });
  await pass(250);
  const again = await silo.take("watch");
  assert.equal(again.session, "new");
  await silo.say({ id: again.id, update: { value: ["milk"] } });
  assert.deepEqual(client.peek(Items("a")), ["milk"]);
  assert.equal(page.losses, 1);
});

test("a socket of another principal carries no token of the previous one", async (t) => {
  const { client, silo, welcome } = await afterWrite(t);
  client.reconnect();
  await welcome("bob", "eu");
  assert.equal((await silo.take("watch")).session, "new");
});

test("a silo that does not announce session tokens gets none", async (t) => {
  const { silo } = await afterWrite(t);
  await silo.cut();
  await silo.welcome("ada", "us");
  assert.equal((await silo.take("watch")).session, undefined);
});
