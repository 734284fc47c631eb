// Tabs and hosts under a seeded schedule, over a model of the node that has one counter. test/browser has the real node.
import assert from "node:assert/strict";
import { test } from "node:test";
import { setImmediate } from "node:timers/promises";

import type { Json } from "../src/codec.js";
import { MartinelliError } from "../src/errors.js";
import { Host } from "../src/offline/host.js";
import type { Line, LineListener } from "../src/offline/line.js";
import type { FromHost, ToHost } from "../src/offline/messages.js";
import type { EdgeNode } from "../src/offline/program.js";
import { Tab } from "../src/offline/tab.js";
import { onAbort } from "../src/retry.js";
import type { Change, Store } from "../src/store.js";
import { Cards, Items, Likes, Lit, Open, Tasks } from "./app.js";

const counter = Likes("a");

/** A tab whose line and thin store the test drives. */
class Driven implements Line {
  listener!: LineListener;
  sent: ToHost[] = [];
  isConnected = false;
  thinValue: ((whole: Json) => void) | undefined;
  readonly thinWrites: Change[] = [];
  readonly shown: Json[] = [];
  readonly store: Tab;

  constructor(readonly tab = "tab") {
    const thin: Store = {
      read: () => Promise.resolve(null),
      write: (_, change) => Promise.resolve(void this.thinWrites.push(change)),
      close: () => undefined,
      watch: (_, onValue) => {
        this.thinValue = onValue;
        return () => (this.thinValue = undefined);
      },
    };
    this.store = new Tab(thin, this, Infinity);
  }

  open(listener: LineListener): void {
    this.listener = listener;
  }

  send(message: ToHost): void {
    if (this.isConnected) this.sent.push(structuredClone(message));
  }

  connect(): void {
    this.isConnected = true;
    this.listener.message({ type: "host", build: "", since: 0, status: { pending: 0, refused: 0 } });
  }
}

type Fault = "receipts" | "persist" | "overtake";

/** Three tabs and somebody elsewhere increment, while hosts crash at any step. `without` takes a safeguard out of the node. */
async function simulate(seed: number, tick: () => void, without?: Fault): Promise<void> {
  const below = (n: number) => (seed = (seed * 48271) % 0x7fffffff) % n;
  const disk = { own: 0, copy: 0, receipts: new Map<Json | undefined, Json | undefined>() };
  let elsewhere = 10;
  let made = 0;
  const tabs = ["a", "b", "c"].map((name) => ({ line: new Driven(name), inbox: [] as (() => void)[] }));
  for (const { line } of tabs) {
    const check = (value: Json) => line.shown.push(Number(value) > elsewhere + made ? Infinity : value);
    line.store.watch(counter, check, assert.ifError);
    if (below(2)) line.thinValue?.(elsewhere);
  }

  function startHost() {
    const steps: (() => void)[] = [];
    const followers = new Set<() => void>();
    const step = () => new Promise<void>((resume) => steps.push(resume));
    let copy = disk.copy;
    const changed = () => followers.forEach((follower) => follower());
    const fetch = () => {
      copy = elsewhere;
      changed();
    };
    const node: EdgeNode = async ({ op, name, once, id }, signal, follower) => {
      await step();
      let answer = JSON.stringify({ pending: 0, refused: 0 });
      if (op === "read" && name === counter.target.name) answer = String(copy + disk.own);
      if (op === "persist" && without !== op) disk.copy = copy;
      if (op === "overtake" && without !== op) fetch();
      if (op === "write" && (disk.receipts.get(once) !== id || without === "receipts")) {
        disk.receipts.set(once, id);
        disk.own++;
        changed();
      }
      if (follower) {
        followers.add(follower);
        follower();
        await new Promise<void>((end) => onAbort(signal, end));
      }
      await step();
      return answer;
    };
    const post = (message: FromHost) => tabs.forEach(({ line, inbox }) => inbox.push(() => line.listener.message(message)));
    for (const { line, inbox } of tabs) inbox.push(() => line.connect());
    return { host: new Host(node, post, () => undefined), steps, fetch };
  }

  let term = startHost();
  const crash = () => {
    for (const { line, inbox } of tabs) {
      inbox.length = line.sent.length = 0;
      line.isConnected = false;
      line.listener.down();
    }
    term = startHost();
  };
  const deliver = async ({ line, inbox }: (typeof tabs)[number]) => {
    const message = below(2) ? line.sent.shift() : undefined;
    if (message) term.host.receive(message);
    if (below(4)) inbox.shift()?.();
    term.steps.splice(below(2), 1)[0]?.();
    tick();
    await setImmediate();
  };
  for (let round = 0; round < 100; round++) {
    for (const tab of tabs) {
      if (below(15) === 0) {
        made++;
        void tab.line.store.write(counter, { increment: 1 });
      }
      await deliver(tab);
    }
    if (below(10) === 0) elsewhere += 5;
    if (below(15) === 0) term.fetch();
    if (below(25) === 0) crash();
  }
  term.fetch();
  const isSettled = () => tabs.every(({ line }) => line.store.status.unsaved === 0 && line.shown.at(-1) === elsewhere + made);
  for (let round = 0; round < 1000 && !isSettled(); round++) for (const tab of tabs) await deliver(tab);

  assert.equal(disk.own, made, "each write counts once");
  assert(isSettled(), "all tabs show all writes");
  for (const { line } of tabs) {
    const rising = line.shown.toSorted((a, b) => Number(a) - Number(b));
    assert.deepEqual(line.shown, rising, "no tab goes back, or shows a write twice");
  }
}

test("writes count once and values never go back, wherever a host crashes", async ({ mock }) => {
  mock.timers.enable({ apis: ["setTimeout"] });
  const seeds = async (without?: Fault) => {
    for (let seed = 1; seed <= Number(process.env.SIM_SEEDS ?? 30); seed++) {
      await simulate(seed, () => mock.timers.tick(60_000), without).catch((cause: unknown) => {
        throw new Error(`seed ${seed}: ${String(cause)}`, { cause });
      });
    }
  };
  await seeds();
  await assert.rejects(seeds("receipts"), /counts once/);
  await assert.rejects(seeds("persist"), /goes back/);
  await assert.rejects(seeds("overtake"), /goes back/);
});

test("a view changes over when the node shows the same, and its rows stay the same objects", () => {
  const line = new Driven();
  const card = (title: string): Json => ({ owner: "", title, open: true });
  const [a, b, c] = [card("a"), card("b"), card("c")];
  line.store.watch(Open, (rows) => line.shown.push(rows), assert.ifError);
  line.thinValue?.([b, a]);
  line.connect();
  const fromNode = (...rows: Json[]) => line.listener.message({ type: "values", values: [{ ids: ["tab/1"], json: JSON.stringify(rows) }] });
  fromNode(a);
  assert(line.thinValue);
  fromNode(a, b);
  assert.equal(line.thinValue, undefined);
  fromNode(a, b, c);
  assert.deepEqual(line.shown, [
    [b, a],
    [b, a, c],
  ]);
  assert.equal(line.shown[1]?.[0], b);
});

test("a write that is given up says whether a node may have it", async () => {
  const line = new Driven();
  const write = (options = {}) => line.store.write(counter, { increment: 1 }, options);
  await assert.rejects(write({ timeout: 0 }), { code: "Timeout", fate: "not-run" });
  await assert.rejects(write({ signal: AbortSignal.abort() }), { code: "Cancelled", fate: "not-run" });
  await assert.rejects(write({ idempotencyKey: "mine" }), { code: "Unsupported", fate: "not-run" });
  line.connect();
  assert.deepEqual(line.sent, []);
  const [sent, queued] = [write(), write()];
  line.listener.down(new MartinelliError({ code: "Damaged", message: "", fate: "not-run" }));
  await assert.rejects(sent, { code: "Damaged", fate: "unknown" });
  await queued;
  assert.equal(line.thinWrites.length, 1);

  line.connect();
  await assert.rejects(write({ timeout: 0 }), { code: "Timeout", fate: "unknown" });
  const behind = write();
  line.store.close();
  await assert.rejects(behind, { code: "Closed", fate: "not-run" });
});

for (const [shown, variable, element] of [
  [Items("a"), Items("a"), "tea"],
  [Open, Cards, { owner: "", title: "dig", open: true }],
] as const) {
  test(`a removal of what the socket has shown in a ${shown.target.kind} waits until the node has it`, () => {
    const line = new Driven();
    const asks = () => line.sent.splice(0).filter((message) => message.type === "ask");
    line.store.watch(shown, () => undefined, assert.ifError);
    line.thinValue?.([element]);
    void line.store.write(variable, { remove: [element] });
    line.connect();
    const last = asks().at(-1);
    assert.deepEqual(last?.ask, { op: "watch", target: variable.target, overtake: true });
    line.listener.message({ type: "values", values: [{ ids: [last.id], json: JSON.stringify([element]) }] });
    assert.deepEqual(
      asks().map(({ ask }) => ask.op),
      ["write"],
    );
  });
}

test("a removal first fetches its variable, unless the node has shown the element", () => {
  for (const [element, op] of Object.entries({ tea: "write", milk: "watch" })) {
    const line = new Driven();
    line.connect();
    line.store.watch(Items("a"), () => undefined, assert.ifError);
    line.listener.message({ type: "values", values: [{ ids: ["tab/1"], json: '["tea"]' }] });
    line.sent = [];
    void line.store.write(Items("a"), { remove: [element] });
    assert.deepEqual(
      line.sent.map((message) => message.type === "ask" && message.ask.op),
      [op],
    );
  }
});

test("an update first fetches its variable, unless the node has shown the record", () => {
  for (const [key, op] of Object.entries({ tea: "write", milk: "watch" })) {
    const line = new Driven();
    line.connect();
    line.store.watch(Tasks("a"), () => undefined, assert.ifError);
    line.listener.message({ type: "values", values: [{ ids: ["tab/1"], json: '[{"key":"tea","value":{}}]' }] });
    void line.store.write(Tasks("a"), { update: [{ key, value: { done: true } }] });
    assert.equal(line.sent.findLast((message) => message.type === "ask")?.ask.op, op);
  }
});

test("a write of a flag first fetches it, unless the node has shown the opposite", () => {
  for (const [json, op] of Object.entries({ true: "write", false: "watch" })) {
    const line = new Driven();
    line.connect();
    line.store.watch(Lit("a"), () => undefined, assert.ifError);
    line.listener.message({ type: "values", values: [{ ids: ["tab/1"], json }] });
    void line.store.write(Lit("a"), { set: false });
    assert.equal(line.sent.findLast((message) => message.type === "ask")?.ask.op, op);
  }
});

test("a burst of writes shows in batches, and a new watcher gets all of it", async ({ mock }) => {
  mock.timers.enable({ apis: ["setTimeout"] });
  const line = new Driven();
  line.connect();
  line.store.watch(counter, (value) => line.shown.push(value), assert.ifError);
  line.listener.message({ type: "values", values: [{ ids: ["tab/1"], json: "0" }] });
  line.sent = [];
  const burst = () => Array.from({ length: 200 }, () => line.store.write(counter, { increment: 1 }));
  const writes = burst();
  mock.timers.tick(100);
  writes.push(...burst());
  const later: Json[] = [];
  line.store.watch(counter, (value) => later.push(value), assert.ifError);
  writes.push(...burst());
  for (const { id } of line.sent) line.listener.message({ type: "end", id });
  await Promise.all(writes);
  assert.deepEqual(line.shown.slice(64), [64, 200, 400, 600]);
  assert.deepEqual(later, [400, 600]);
});

test("a write with a key of its own waits for writes that are not yet stored", async () => {
  const line = new Driven();
  line.connect();
  const both = Promise.all([line.store.write(counter, { increment: 1 }), line.store.drain({ idempotencyKey: "mine" })]);
  for (const { id } of line.sent) {
    line.listener.message({ type: "end", id });
    await setImmediate();
  }
  await both;
  assert.equal(line.sent.findLast((message) => message.type === "ask")?.ask.op, "flush");
});

test("a write with a key of its own goes on when the node fails to load", async () => {
  const line = new Driven();
  const turn = line.store.drain({ idempotencyKey: "mine" });
  line.listener.down(new MartinelliError({ code: "Unsupported", message: "no worker", fate: "not-run" }));
  await assert.doesNotReject(turn);
});

test("holds that fail with the download of the node are made when a later download succeeds", async () => {
  const line = new Driven();
  const early = line.store.hold(Likes("early"), Likes("released"));
  line.listener.down(new MartinelliError({ code: "NodeFailed", message: "the server restarts", fate: "not-run" }));
  await assert.rejects(early);
  await assert.rejects(line.store.hold(Likes("late")));
  await assert.rejects(line.store.release(Likes("released")));
  line.connect();
  const held = line.sent.flatMap((message) => (message.type === "ask" && message.ask.op === "hold" ? message.ask.targets : []));
  assert.deepEqual(held, [Likes("early").target, Likes("late").target]);
});
