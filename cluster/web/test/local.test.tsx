// Local views through a client, a tab and a host, over a model of the node. cluster/edge/worker tests the node's side.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { parseHTML } from "linkedom";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";

import type { Json } from "../src/codec.js";
import { MartinelliError } from "../src/errors.js";
import { type Client, from, local } from "../src/index.js";
import { Host } from "../src/offline/host.js";
import type { Line, LineListener } from "../src/offline/line.js";
import type { EdgeNode } from "../src/offline/program.js";
import { Tab } from "../src/offline/tab.js";
import { MartinelliProvider, useLiveResult, usePages } from "../src/react.js";
import { onAbort } from "../src/retry.js";
import { ByOwner, Cards as AllCards, Items, Open } from "./app.js";
import { scripted } from "./scripted.js";

const { window, document } = parseHTML("<html><body></body></html>");
Object.assign(globalThis, { window });

const card = (title: string) => ({ owner: "ada", title, open: true });

/** Returns a client whose node has not loaded yet. A node of an earlier release does not know the option. */
function device(t: TestContext, knowsLocal = true) {
  let queries = 0;
  let partial = false;
  let isOverQuota = false;
  const cards = ["a", "b", "c"].map(card);
  const followers = new Set<() => void>();
  const held: Json[] = [];
  const node: EdgeNode = async ({ op, name, size, after, local, method, body }, signal, follower) => {
    if (op === "tabs") return "[]";
    if (op === "hold") held.push(...(body as Json[]));
    if (method === "query" && isOverQuota) throw new MartinelliError({ code: "OverQuota", message: "Readers", fate: "not-run" });
    if (method === "query" && knowsLocal) {
      assert.ok(follower, "the host has read a live query again");
      const tell = () => {
        const value = { items: cards.slice(-1), total: cards.length, next: "" };
        follower(JSON.stringify(local ? { local, value, partial } : value));
      };
      queries++;
      followers.add(tell);
      tell();
      await new Promise<void>((end) => onAbort(signal, end));
    }
    if (name === "indexed") throw new MartinelliError({ code: "Unsupported", message: "an index of grains", fate: "not-run" });
    if (follower) {
      followers.add(follower);
      follower();
      await new Promise<void>((end) => onAbort(signal, end));
    }
    if (name !== "open" && name !== "by-owner" && name !== "cards") return JSON.stringify({ pending: 0, refused: 0 });
    if (!local || !knowsLocal) return JSON.stringify([card("copy")]);
    const [from, end] = [Number(after ?? 0), Number(after ?? 0) + Number(size)];
    const page = { items: cards.slice(from, end), total: cards.length, next: end < cards.length ? String(end) : "" };
    return JSON.stringify({ local: true, value: size ? page : cards, partial });
  };
  let listener!: LineListener;
  let host: Host | undefined;
  const line: Line = { tab: "tab", open: (given) => (listener = given), send: (message) => host?.receive(structuredClone(message)) };
  const world = scripted(t, { offline: (thin) => new Tab(thin, line) });
  return {
    ...world,
    held,
    /** Returns how many queries the node has begun. */
    queries: () => queries,
    async load(isCurrent = knowsLocal) {
      await host?.close();
      knowsLocal = isCurrent;
      host = new Host(
        node,
        (message) => listener.message(message),
        () => undefined,
      );
      listener.message({ type: "host", build: "", since: 0, status: host.status });
      await world.pass(500);
    },
    async add(title: string) {
      cards.push(card(title));
      for (const follower of followers) follower();
      await world.pass(500);
    },
    async setPartial(is: boolean) {
      partial = is;
      for (const follower of followers) follower();
      await world.pass(500);
    },
    exceedQuota() {
      isOverQuota = true;
    },
    fail() {
      host = undefined;
      listener.down(new MartinelliError({ code: "NodeFailed", message: "no node", fate: "not-run" }));
    },
  };
}

function watchOpen(client: Client): string[] {
  const seen: string[] = [];
  client.watch(local(Open), (rows) => seen.push(`${rows.map(({ title }) => title).join("")} ${rows.local}`), assert.ifError);
  return seen;
}

function Cards() {
  const { items, total, local, loadMore } = usePages(ByOwner("ada"), 2, { local: true });
  const open = useLiveResult(Open, { local: true });
  const text = [items.map(({ title }) => title).join(""), total, local, open.value?.length, open.local].join(" ");
  return <button onClick={loadMore}>{text}</button>;
}

function mount(t: TestContext, client: Client, Page = Cards) {
  const element = document.createElement("div");
  const root = createRoot(element);
  t.after(() => root.unmount());
  flushSync(() =>
    root.render(
      <MartinelliProvider client={client}>
        <Page />
      </MartinelliProvider>,
    ),
  );
  return element;
}

test("the hooks show the device's pages and totals, live and without a silo", async (t) => {
  const { client, pass, ...node } = device(t);
  const page = mount(t, client);
  await node.load();
  assert.equal(page.textContent, "ab 3 true 3 true");
  await node.add("d");
  assert.equal(page.textContent, "ab 4 true 4 true");
  flushSync(() => page.querySelector("button")?.click());
  await pass(500);
  assert.equal(page.textContent, "abcd 4 true 4 true");
});

test("a local view says while its inputs load, also if the rows stay the same", async (t) => {
  function Totals() {
    const declared = usePages(ByOwner("ada"), 2, { local: true });
    const written = usePages(from(Open), 1, { local: true });
    const view = useLiveResult(Open, { local: true });
    return <p>{[declared.total, declared.isPartial, written.isPartial, view.isPartial ?? false].join(" ")}</p>;
  }
  const { client, ...node } = device(t);
  await node.setPartial(true);
  const page = mount(t, client, Totals);
  await node.load();
  assert.equal(page.textContent, "3 true true true");
  await node.add("d");
  assert.equal(page.textContent, "4 true true true");
  assert.equal((await client.get(local(Open))).isPartial, true);
  await node.setPartial(false);
  assert.equal(page.textContent, "4 false false false");
  assert.equal((await client.get(local(Open))).isPartial, undefined);
  await node.setPartial(true);
  assert.equal(page.textContent, "4 true true true");
});

test("a query that the node cannot follow within its quota fails", async (t) => {
  const { client, pass, ...node } = device(t);
  await node.load();
  node.exceedQuota();
  const codes: string[] = [];
  client.watch(from(Open).page(), assert.ifError, ({ code }) => codes.push(code));
  await pass(1000);
  assert.deepEqual(codes, []);
  await pass(10_000);
  assert.deepEqual(codes, ["OverQuota"]);
});

test("the same page works with the thin client, which does not send the option", async (t) => {
  const { client, silo, pass } = scripted(t);
  const page = mount(t, client);
  await silo.welcome();
  const answers: Json[] = [{ items: [card("x")], total: 1, next: "" }, [card("x")]];
  for (const value of answers) {
    const watch = await silo.take("watch");
    assert.ok(!("local" in watch));
    await silo.say({ id: watch.id, update: { value } });
  }
  await pass(500);
  assert.equal(page.textContent, "x 1 false 1 false");
});

test("pages of one query, and the copy of the silos' view, stay apart", async (t) => {
  const { client, pass, ...node } = device(t);
  await node.load();
  const query = local(ByOwner("ada"));
  const first = await client.get(query.page({ limit: 2 }));
  const refs = [query.page({ limit: 2 }), query.page({ limit: 2, after: first.next })];
  for (const ref of refs) client.watch(ref, () => undefined);
  for (const ref of [query.all(), ByOwner("ada").all()]) client.watch(ref, () => undefined);
  await pass(500);
  assert.deepEqual(
    refs.map((ref) => client.peek(ref)),
    [first, { items: [card("c")], total: 3, next: undefined, local: true }],
  );
  assert.equal(client.peek(query.all())?.length, 3);
  assert.deepEqual(client.peek(ByOwner("ada").all()), [card("copy")]);
});

test("a local view waits for the node, and is the silos' only while there is none", async (t) => {
  const { client, silo, pass, ...node } = device(t);
  const seen = watchOpen(client);
  await pass(500);
  assert.equal(silo.wires.length, 0);
  await node.load();
  node.fail();
  await silo.welcome();
  await silo.say({ id: (await silo.take("watch")).id, update: { value: ["a", "b", "c"].map(card) } });
  await node.add("d");
  await node.load();
  assert.deepEqual(seen, ["abc true", "abc false", "abcd true"]);
  await silo.take("stop");
});

test("what a node of an earlier release answers is not taken for local", async (t) => {
  const { client, silo, ...node } = device(t, false);
  await node.load();
  const seen = watchOpen(client);
  const read = client.get(local(Open));
  await node.pass(500);
  await silo.welcome();
  await silo.say({ id: (await silo.take("watch")).id, update: { value: [card("x")] } });
  await silo.say({ id: (await silo.take("read")).id, result: [card("x")] });
  assert.deepEqual(seen, ["x false"]);
  assert.equal((await read).local, false);
});

test("a query of a variable waits for the node, which hands over each page", async (t) => {
  const { client, silo, pass, held, ...node } = device(t);
  const totals: number[] = [];
  client.watch(from(AllCards).page(), ({ total }) => totals.push(total), assert.ifError);
  await pass(500);
  await node.load();
  await node.add("d");
  assert.deepEqual([totals, silo.wires], [[3, 4], []]);
  await client.offline.hold(from(AllCards).orderBy("title"));
  assert.deepEqual(held, [{ name: "cards" }]);
});

test("the silos answer a query that a node of an earlier release does not know", async (t) => {
  const { client, silo, ...node } = device(t, false);
  await node.load();
  const totals: number[] = [];
  client.watch(from(AllCards).page(), ({ total }) => totals.push(total), assert.ifError);
  await node.pass(500);
  await silo.welcome();
  await silo.say({ id: (await silo.take("watch")).id, update: { value: { items: [], total: 7, next: "" } } });
  assert.deepEqual(totals, [7]);
});

test("a query of a view that nobody watches ends, also while the node loads", async (t) => {
  const { client, silo, pass, ...node } = device(t);
  const search = (words: string) => client.watch(from(Open).where({ field: "title", words }).page(), () => undefined, assert.ifError);
  let stop = search("t");
  await silo.welcome();
  for (const words of ["te", "tea"]) {
    const { id } = await silo.take("watch");
    await silo.say({ id, update: { value: { items: [], total: 0, next: "" } } });
    stop();
    stop = search(words);
    await pass(500);
    assert.equal((await silo.take("stop")).id, id);
  }
  await node.load();
  assert.equal(node.queries(), 1);
});

test("the silos answer a query of a view while the node is of an earlier release", async (t) => {
  const { client, silo, pass, ...node } = device(t, false);
  const pageOf = (title: string, total: number) => ({ items: [card(title)], total, next: "" });
  await node.load();
  const read = client.get(from(Open).page());
  await pass(500);
  await silo.welcome();
  await silo.say({ id: (await silo.take("read")).id, result: pageOf("x", 7) });
  assert.equal((await read).total, 7);

  const totals: number[] = [];
  client.watch(from(Open).page(), ({ total }) => totals.push(total), assert.ifError);
  await pass(500);
  const { id } = await silo.take("watch");
  await silo.say({ id, update: { value: pageOf("x", 7) } });
  // A node that knows queries offers a page, and gives way again before the silos have the same.
  await node.load(true);
  await node.load(false);
  await silo.say({ id, update: { value: pageOf("c", 3) } });
  assert.deepEqual(await silo.rest(), []);

  await node.load(true);
  await silo.take("stop");
  await node.add("d");
  assert.deepEqual(totals, [7, 3, 4]);
});

test("a view that the device cannot compute is refused, and so is a variable", async (t) => {
  const { client, ...node } = device(t);
  await node.load();
  const indexed = local({ ...Open, target: { kind: "view", name: "indexed" } });
  await assert.rejects(client.get(indexed), { code: "Unsupported" });
  await assert.rejects(new Promise((resolve, reject) => client.watch(indexed, resolve, reject)), { code: "Unsupported" });
  assert.throws(() => local(Items("ada")), /Only views/);
});
