import assert from "node:assert/strict";
import { test } from "node:test";

import { Account, Cards, Items, Likes, Listener, Room, Sales, Title } from "./app.js";
import { problem, scripted, settle } from "./scripted.js";

const busy = problem("Overloaded", "not-run", { retry: true });

test("after a lost answer, only calls that are safe are repeated", async (t) => {
  const { client, silo } = scripted(t);
  const plain = assert.rejects(client.grain(Account("a")).deposit(1n), { code: "Disconnected", fate: "unknown" });
  const safe = [client.grain(Account("a"), { idempotencyKey: true }).deposit(2n), client.grain(Account("a")).balance()];
  await silo.welcome();
  const key = (await silo.rest())[1]?.once;
  assert.ok(key);
  await silo.cut();
  await plain;
  await silo.welcome();
  const again = await silo.rest();
  assert.deepEqual(again.map(({ method, once }) => once ?? method).sort(), [key, "Balance"]);
  for (const { id } of again) await silo.say({ id, result: 3 });
  assert.deepEqual(await Promise.all(safe), [3n, 3n]);
});

test("a refusal of the second try leaves the fate of the first unknown", async (t) => {
  const { client, silo, pass } = scripted(t);
  const call = client.grain(Account("a"), { idempotencyKey: true }).deposit(1n);
  const failed = assert.rejects(call, { code: "Denied", fate: "unknown", id: "block" });
  await silo.welcome();
  await silo.say({ id: (await silo.take("call")).id, error: problem("Unknown", "unknown", { id: "block" }) });
  await pass(100);
  await silo.say({ id: (await silo.take("call")).id, error: problem("Denied", "not-run") });
  await failed;
});

test("a key is not repeated when the silos may have forgotten it", async (t) => {
  const { client, silo, pass } = scripted(t, { timeout: Infinity });
  const failed = assert.rejects(client.variable(Likes("a")).add(1), { code: "Timeout", fate: "unknown" });
  await silo.welcome();
  await silo.cut();
  await pass(6 * 60_000);
  client.reconnect();
  await silo.welcome();
  assert.deepEqual(await silo.rest(), []);
  await failed;
});

test("an error names no block if another try may have committed", async (t) => {
  const { client, silo, pass } = scripted(t, { timeout: 1000 });
  const failed = assert.rejects(client.grain(Account("a"), { idempotencyKey: true }).deposit(1n), { fate: "unknown", id: undefined });
  await silo.welcome();
  await silo.say({ id: (await silo.take("call")).id, error: problem("Unknown", "unknown", { id: "first" }) });
  await pass(100);
  await silo.take("call");
  await Promise.all([failed, silo.cut()]);
});

test("an event is not repeated when its stream may have forgotten it", async (t) => {
  const { client, silo, pass } = scripted(t, { timeout: Infinity });
  const failed = assert.rejects(client.publish(Sales("a"), { item: "tea", count: 1n }), { code: "Timeout", fate: "unknown" });
  await silo.welcome();
  await silo.cut();
  await pass(2 * 60_000);
  client.reconnect();
  await silo.welcome();
  assert.deepEqual(await silo.rest(), []);
  await failed;
});

for (const code of ["SessionChanged", "Closed"]) {
  test(`a call with the caller's key is not repeated after ${code}`, async (t) => {
    const fetch = t.mock.fn(() => Promise.reject(new TypeError("the answer is lost")));
    const { client, silo, pass } = scripted(t, { fetch });
    client.onConnection(() => undefined);
    await silo.welcome();
    const failed = assert.rejects(client.grain(Account("a"), { idempotencyKey: "cart" }).deposit(1n), { code, fate: "unknown" });
    await settle();
    if (code === "Closed") {
      client.close();
    } else {
      client.reconnect();
      await silo.welcome("bob");
    }
    await pass(1000);
    assert.equal(fetch.mock.callCount(), 1);
    await failed;
  });
}

test("a request under the caller's own key may have run before, and one under a new key has not", async (t) => {
  const error = problem("OverQuota", "unknown", { status: 429, retry: true, retryAfter: 5 });
  const fetch = () => Promise.resolve(Response.json(error, { status: 429, headers: { "Content-Type": "application/problem+json" } }));
  const { client, silo, pass } = scripted(t, { timeout: 1000, fetch });
  const deposit = (idempotencyKey: string | true) => client.grain(Account("a"), { idempotencyKey }).deposit(1n);
  const both = (code: string) =>
    Promise.all([assert.rejects(deposit("cart"), { code, fate: "unknown" }), assert.rejects(deposit(true), { code, fate: "not-run" })]);
  const refused = both("Timeout");
  await silo.welcome();
  await silo.say({ id: (await silo.take("call")).id, error });
  await Promise.all([refused, pass(1000)]);
  client.close();
  await both("Closed");
});

test("a timeout, a signal and close tell whether the request had left", async (t) => {
  const { client, silo, pass } = scripted(t, { timeout: 1000 });
  const account = client.grain(Account("a"));
  await Promise.all([assert.rejects(account.deposit(1n), { code: "Timeout", fate: "not-run" }), pass(1000)]);
  await silo.welcome();
  await assert.rejects(client.grain(Account("a"), { signal: AbortSignal.abort() }).deposit(1n), { code: "Cancelled", fate: "not-run" });
  assert.deepEqual(await silo.rest(), []);
  await Promise.all([assert.rejects(account.deposit(1n), { code: "Timeout", fate: "unknown" }), pass(1000)]);
  assert.equal((await silo.take("stop")).id, (await silo.take("call")).id);
  const open = assert.rejects(account.deposit(1n), { fate: "unknown" });
  await settle();
  client.close();
  await open;
  await assert.rejects(account.deposit(1n), { code: "Closed", fate: "not-run" });
  await pass(60_000);
  assert.equal(silo.wires.length, 1);
});

for (const [principal, cluster] of [
  ["bob", "one"],
  ["ada", "two"],
] as const) {
  test(`a write of ada in cluster one is not repeated as ${principal} in cluster ${cluster}`, async (t) => {
    const { client, silo } = scripted(t);
    const items = client.variable(Items("a"), { idempotencyKey: true });
    const failed = assert.rejects(items.add("x"), { code: "SessionChanged", fate: "unknown" });
    await silo.welcome();
    await silo.cut();
    await silo.welcome(principal, cluster);
    assert.deepEqual(await silo.rest(), []);
    await failed;
  });
}

test("the writes of a user who never got a connection are not made for the next", async (t) => {
  const { client, silo } = scripted(t);
  const { set } = client.variable(Title("a"));
  const failed = ["a", "ada"].map((title) => assert.rejects(set(title), { code: "SessionChanged", fate: "not-run" }));
  client.reconnect();
  const written = set("bob");
  await silo.welcome("bob");
  const { id, body } = await silo.take("write");
  assert.deepEqual(body, { set: "bob" });
  await silo.say({ id, result: null });
  await Promise.all([...failed, written]);
});

test("a silent connection is replaced by one to the next address, with a fresh token", async (t) => {
  let tokens = 0;
  const { client, silo, pass } = scripted(t, { url: ["http://127.0.0.1/a", "https://127.0.0.1/b/"], token: () => String(++tokens) });
  const states: string[] = [];
  client.onConnection(({ status }) => states.push(status));
  await silo.welcome();
  await silo.say({ op: "token" });
  assert.equal((await silo.take("token")).token, "2");
  await pass(15_000);
  await silo.take("ping");
  await silo.say({ op: "pong" });
  await pass(15_000);
  assert.deepEqual(states, ["online"]);
  await pass(6000);
  assert.equal((await silo.welcome()).token, "3");
  assert.deepEqual(states, ["online", "offline", "online"]);
  assert.deepEqual(
    silo.wires.map(({ url }) => url),
    ["ws://127.0.0.1/a/socket", "wss://127.0.0.1/b/socket"],
  );
});

for (const wasApplied of [true, false]) {
  for (const valueIsFirst of [true, false]) {
    test(`an increment shows once over a lost connection: ${JSON.stringify({ wasApplied, valueIsFirst })}`, async (t) => {
      const { client, silo } = scripted(t);
      const shown: (number | bigint)[] = [];
      client.watch(Likes("a"), (likes) => shown.push(likes));
      await silo.welcome();
      await silo.say({ id: (await silo.take("watch")).id, update: { value: 5 } });
      const written = client.variable(Likes("a")).add(1);
      assert.deepEqual(shown, [5, 6]);
      await silo.cut();
      await silo.welcome();
      const [watch, write] = [await silo.take("watch"), await silo.take("write")];
      if (valueIsFirst) {
        await silo.say({ id: watch.id, update: { value: wasApplied ? 6 : 5 } });
        await silo.say({ id: watch.id, update: { value: 6 }, ack: write.id });
      }
      await silo.say({ id: write.id, result: null });
      await written;
      await silo.say({ id: watch.id, update: { value: wasApplied ? 6 : 16 } });
      await silo.say({ id: watch.id, update: { value: 16 } });
      assert.deepEqual(shown, [5, 6, 16]);
    });
  }
}

test("the retry of an add does not overtake the remove after it, and holds up no other element", async (t) => {
  const { client, silo, pass } = scripted(t);
  const items = client.variable(Items("a"));
  const all = [items.add("x"), items.remove("x"), items.add("y")];
  await silo.welcome();
  await silo.say({ id: (await silo.take("write")).id, error: busy });
  await pass(100);
  for (const expected of [{ add: ["y"] }, { add: ["x"] }, { remove: ["x"] }]) {
    const { id, body } = await silo.take("write");
    assert.deepEqual(body, expected);
    await silo.say({ id, result: null });
  }
  await Promise.all(all);
});

test("of many fast writes of a register, the first and the last are sent", async (t) => {
  const { client, silo } = scripted(t);
  const all = ["h", "he", "hel", "help"].map(client.variable(Title("a")).set);
  await silo.welcome();
  for (const set of ["h", "help"]) {
    const { id, body } = await silo.take("write");
    assert.deepEqual(body, { set });
    await silo.say({ id, result: null });
  }
  await Promise.all(all);
});

test("elements that differ in a later build's field stay apart, and are removed with that field", async (t) => {
  const { client, silo } = scripted(t);
  const card = { owner: "ada", title: "t", open: true };
  const [red, blue] = [
    { ...card, colour: "red" },
    { ...card, colour: "blue" },
  ];
  client.watch(Cards, () => undefined);
  await silo.welcome();
  const { id } = await silo.take("watch");
  await silo.say({ id, update: { value: [red, blue] } });
  await silo.say({ id, update: { removed: [red] } });
  const removed = client.variable(Cards).remove(...(client.peek(Cards) ?? []));
  assert.deepEqual(client.peek(Cards), []);
  const write = await silo.take("write");
  assert.deepEqual(write.body, { remove: [blue] });
  await silo.say({ id: write.id, result: null });
  await removed;
});

test("a watch outlasts an overload, and ends with a value that it cannot read", async (t) => {
  const { client, silo, pass } = scripted(t);
  const seen: unknown[] = [];
  client.watch(
    Likes("a"),
    (likes) => seen.push(likes),
    ({ code }) => seen.push(code),
  );
  await silo.welcome();
  await silo.say({ id: (await silo.take("watch")).id, error: busy });
  await pass(100);
  const { id } = await silo.take("watch");
  await silo.say({ id, update: { value: 1 } });
  await silo.say({ id, update: { value: "many" } });
  assert.deepEqual(seen, [1, "BadResponse"]);
  assert.equal((await silo.take("stop")).id, id);
});

test("a stream goes on where it began, but not in another cluster", async (t) => {
  const { client, silo } = scripted(t);
  const seen: unknown[] = [];
  client.subscribe(Sales("a"), (event) => seen.push(event), { onError: ({ code }) => seen.push(code) });
  await silo.welcome();
  await silo.say({ id: (await silo.take("events")).id, update: { at: "7" } });
  await silo.cut();
  await silo.welcome();
  assert.equal((await silo.take("events")).after, "7");
  await silo.cut();
  await silo.welcome("ada", "two");
  assert.deepEqual(seen, ["SessionChanged"]);
});

test("an iterator that has yielded is not run again", async (t) => {
  const { client, silo } = scripted(t);
  const results = client.grain(Room("a")).count(9, 0)[Symbol.asyncIterator]();
  const first = results.next();
  await silo.welcome();
  const { id } = await silo.take("call");
  await silo.say({ id, update: { value: 1 } });
  await silo.say({ id, error: busy });
  assert.equal((await first).value, 1);
  await assert.rejects(results.next(), { code: "Overloaded", fate: "unknown", retry: false });
});

test("an observer renews its registration until that is refused", async (t) => {
  const { client, silo, pass } = scripted(t);
  const onError = t.mock.fn();
  client.observe(Listener, { said: () => undefined }, { register: (ref) => client.grain(Room("a")).join(ref), renew: 1000, onError });
  await silo.welcome();
  const { id } = await silo.take("observe");
  await silo.say({ id, update: { ref: 4 } });
  for (const answer of [{ error: problem("Unknown", "unknown") }, { result: null }, { error: problem("Denied", "not-run") }]) {
    await silo.say({ id: (await silo.take("call")).id, ...answer });
    await pass(1000);
  }
  assert.equal(onError.mock.callCount(), 1);
  assert.deepEqual(await silo.rest(), [{ op: "stop", id }]);
});

test("an empty key is refused", async (t) => {
  const { client } = scripted(t);
  const options = { idempotencyKey: "" };
  const refusal = { code: "NotSent", fate: "not-run", message: /idempotencyKey is empty/ };
  await assert.rejects(client.grain(Account("a"), options).deposit(1n), refusal);
  await assert.rejects(client.variable(Likes("a"), options).add(1), refusal);
  await assert.rejects(client.variable(Items("a"), options).add("tea"), refusal);
  await assert.rejects(client.publish(Sales("a"), { item: "tea", count: 1n }, options), refusal);
});

test("a write without a key is not repeated after a lost answer", async (t) => {
  const { client, silo } = scripted(t);
  const failed = assert.rejects(client.variable(Items("a")).add("tea"), { code: "Disconnected", fate: "unknown" });
  await silo.welcome();
  await silo.take("write");
  await silo.cut();
  await silo.welcome();
  assert.deepEqual(await silo.rest(), []);
  await failed;
});

test("a write of a set is repeated under its key, and only while the silos know it", async (t) => {
  const { client, silo, pass } = scripted(t, { timeout: Infinity });
  const failed = assert.rejects(client.variable(Items("a"), { idempotencyKey: true }).add("tea"), { code: "Timeout", fate: "unknown" });
  await silo.welcome();
  const { once } = await silo.take("write");
  assert.ok(once);
  await silo.cut();
  await silo.welcome();
  assert.equal((await silo.take("write")).once, once);
  await silo.cut();
  await pass(6 * 60_000);
  client.reconnect();
  await silo.welcome();
  assert.deepEqual(await silo.rest(), []);
  await failed;
});

test("a cancelled write does not let the next overtake an earlier one", async (t) => {
  const { client, silo } = scripted(t);
  const first = client.variable(Items("a")).add("tea");
  await assert.rejects(client.variable(Items("a"), { signal: AbortSignal.abort() }).add("tea"), { code: "Cancelled" });
  const last = client.variable(Items("a")).remove("tea");
  await silo.welcome();
  for (const change of [{ add: ["tea"] }, { remove: ["tea"] }]) {
    const { id, body } = await silo.take("write");
    assert.deepEqual([body, await silo.rest()], [change, []]);
    await silo.say({ id });
  }
  await Promise.all([first, last]);
});

test("a burst of writes shows in batches, and leaves room for other requests", async (t) => {
  const { client, silo, pass } = scripted(t);
  const sizes: number[] = [];
  client.watch(Items("a"), (items) => sizes.push(items.length));
  await silo.welcome();
  const watch = await silo.take("watch");
  await silo.say({ id: watch.id, update: { value: [] } });
  const all = Promise.allSettled(Array.from({ length: 1100 }, (_, i) => client.variable(Items("a")).add(String(i))));
  await pass(100);
  assert.equal(sizes.at(-1), 1100);
  const sent = await silo.rest();
  assert.equal(sent.length, 256);
  for (const [i, { id, body }] of sent.entries()) {
    assert.deepEqual(body, { add: [String(i)] });
    if (i % 2) await silo.say({ id: watch.id, update: { added: [String(i)] }, ack: id });
    await silo.say(i % 2 ? { id } : { id, error: problem("Denied", "not-run") });
  }
  await all;
  assert.deepEqual(sizes.slice(64), [64, 1100, 550]);
});
