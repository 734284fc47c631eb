// The hooks with queries that are large, refused, or different in every render. A model of a silo answers, in simulated time.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { parseHTML } from "linkedom";
import { StrictMode } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";

import { type Client, from } from "../src/index.js";
import { MartinelliProvider, useEvents, useLive, useLiveResult, usePages } from "../src/react.js";
import { ByOwner, Items, Sales } from "./app.js";
import { problem, scripted, type Sent, settle } from "./scripted.js";

const { window, document } = parseHTML("<html><body></body></html>");
Object.assign(globalThis, { window });

const overQuota = problem("OverQuota", "not-run", { retry: true, retryAfter: 1 });

/** Renders a hook. The silo has the sorted `rows`, cuts each page after three, and answers after `latency` milliseconds. */
async function world<T>(t: TestContext, useIt: (input: number) => T, latency = 5) {
  const { client, silo } = scripted(t);
  const open = new Map<number, { request: Sent; due: number; sent?: string }>();
  const state = {
    rows: "abcdefgh".split(""),
    refuse: (() => undefined) as (after: string) => object | undefined,
    requests: 0,
    shown: undefined as T | undefined,
    error: undefined as (Error & { code?: string }) | undefined,
    open,
    render,
    pass,
    async reconnect() {
      open.clear();
      await silo.cut();
      await silo.welcome();
    },
  };

  function Page({ input }: { input: number }) {
    state.shown = useIt(input);
    return null;
  }
  const root = createRoot(document.createElement("div"), { onUncaughtError: (error) => (state.error = error as Error) });
  t.after(() => root.unmount());
  function render(input: number) {
    const page = <MartinelliProvider client={client}>{<Page input={input} />}</MartinelliProvider>;
    flushSync(() => root.render(<StrictMode>{page}</StrictMode>));
  }

  function answer(request: Sent): object {
    const { size, after = "" } = (request.body ?? request) as { size?: number; after?: string };
    const error = state.refuse(after);
    if (error) return { error };
    if (request.op === "events") return { update: { at: "1", time: "2026-01-01T00:00:00Z", value: { item: "tea", count: 1 } } };
    if (size === undefined) return { update: { value: state.rows } };
    const rest = state.rows.filter((row) => row > after);
    const rows = rest.slice(0, Math.min(size, 3));
    const items = request.body ? rows : rows.map((title) => ({ owner: "ada", title, open: true }));
    return { update: { value: { items, total: state.rows.length, next: rest.length > rows.length ? rows.at(-1) : "" } } };
  }

  async function pass(time: number, step = 5) {
    for (let left = time; left > 0; left -= step) {
      for (const request of (await silo.rest()).splice(0)) {
        if (request.op === "ping") await silo.say({ op: "pong" });
        else if (request.op === "stop") open.delete(request.id);
        else open.set(request.id, { request, due: Date.now() + latency });
        if (open.has(request.id)) state.requests++;
      }
      t.mock.timers.tick(step);
      await settle();
      for (const [id, watch] of open) {
        const message = answer(watch.request);
        if (Date.now() < watch.due || JSON.stringify(message) === watch.sent) continue;
        watch.sent = JSON.stringify(message);
        if ("error" in message) open.delete(id);
        await silo.say({ id, ...message });
      }
    }
  }

  render(0);
  await silo.welcome();
  return state;
}

const list = from(Items("ada"));
const before = (text: string) => list.where({ field: "", lt: text });
const now = () => new Date().toISOString();

for (const [name, useIt] of Object.entries<() => unknown>({
  usePages: () => usePages(before(now()), 2),
  usePagesOfRandomKey: () => usePages(from(Items(String(Math.random()))), 2),
  useLivePage: () => useLive(before(now()).page()),
  useLiveKey: () => useLive(Items(now())),
  useEventsAfterNow: () => useEvents(Sales("a"), { after: BigInt(Date.now()) }),
  useTwoHooks: () => [usePages(before(now()), 2), useLive(Items(now()))],
})) {
  for (const latency of [5, 300]) {
    test(`${name} says that it gets another reference in every render, with answers after ${latency} ms`, async (t) => {
      t.mock.method(console, "warn", () => undefined);
      const page = await world(t, useIt, latency);
      for (let i = 0; i < 100 && !page.error; i++) await page.pass(100);
      assert.match(String(page.error), /different query or key in every render/);
      await page.pass(10);
      assert.equal(page.open.size, 0);
    });
  }
}

for (const period of [5, 20, 40, 80]) {
  test(`a filter that an input changes every ${period} ms is no mistake, and keeps the last rows`, async (t) => {
    const page = await world(t, (input) => usePages(before(String(input)), 2), 100);
    await page.pass(200);
    for (let input = 1; input <= 32; input++) {
      page.render(input);
      assert.deepEqual(page.shown?.items, ["a", "b"]);
      await page.pass(period);
    }
    await page.pass(300);
    assert.deepEqual([page.error, page.shown?.isLoading, page.open.size], [undefined, false, 1]);
  });
}

test("inputs that queue up behind a busy thread are no mistake", async (t) => {
  const page = await world(t, (input) => usePages(before(String(input)), 2));
  for (let input = 1; input <= 20; input++) {
    t.mock.timers.setTime(Date.now() + 200);
    t.mock.timers.tick(0);
    page.render(input);
    await settle();
  }
  await page.pass(200);
  assert.deepEqual([page.error, page.shown?.isLoading], [undefined, false]);
});

test("inputs that coincide with a probe now and then are no mistake", async (t) => {
  const page = await world(t, (input) => usePages(before(String(input)), 2), 1000);
  let input = 0;
  // An animation keeps the thread busy, and some frames take longer.
  for (const slowFrame of [30, 50, 90, 100, 600, 1600]) {
    for (const frame of [...Array<number>(20).fill(16), slowFrame]) {
      t.mock.timers.tick(frame);
      page.render(++input);
      await settle();
    }
  }
  await page.pass(1500, 50);
  assert.deepEqual([page.error, page.shown?.items], [undefined, ["a", "b"]]);
});

for (const period of [100, 250, 1000]) {
  test(`a position that is read in a render every ${period} ms only causes a warning, and loads when it stops`, async (t) => {
    const warned = t.mock.method(console, "warn", () => undefined);
    let stoppedAt = Infinity;
    const page = await world(t, () => useLive(Items(String(Math.min(Date.now(), stoppedAt)))), 300);
    for (let input = 1; input <= 8; input++) {
      page.render(input);
      await page.pass(period, 10);
    }
    stoppedAt = Date.now();
    await page.pass(3000, 50);
    assert.deepEqual([page.error, page.shown, warned.mock.callCount()], [undefined, page.rows, 1]);
  });
}

for (const [name, useTitles] of Object.entries({
  useRunTimeQuery: () => usePages(list, 4),
  useDeclaredQuery: () => {
    const pages = usePages(ByOwner("ada"), 4);
    return { ...pages, items: pages.items.map(({ title }) => title) };
  },
})) {
  test(`usePages goes on where the silo has cut a page: ${name}`, async (t) => {
    const page = await world(t, useTitles);
    const shows = async (text: string, watches: number) => {
      await page.pass(200);
      assert.equal(`${page.shown?.items.join("")}${page.shown?.hasMore ? "+" : ""} of ${page.shown?.total}`, text);
      assert.deepEqual([page.shown?.isLoading, page.open.size], [false, watches]);
    };
    await shows("abcd+ of 8", 2);
    page.shown?.loadMore();
    await shows("abcdefgh of 8", 3);
    page.rows.unshift("A");
    await shows("Aabcdefg+ of 9", 3);
    page.rows = "bcdeg".split("");
    await shows("bcdeg of 5", 2);
    page.rows = "bc".split("");
    await shows("bc of 2", 1);
  });
}

test("later pages load although the first changes all the time, and no row shows twice", async (t) => {
  const page = await world(t, () => usePages(list, 7), 50);
  for (let n = 999; n > 900; n--) {
    page.rows.unshift(String(n));
    await page.pass(10);
    const items = page.shown?.items ?? [];
    assert.deepEqual(items, [...new Set(items)].sort());
  }
  assert.equal(page.shown?.items.length, 7);
  await page.pass(600);
  assert.deepEqual(page.shown.items, page.rows.slice(0, 7));
});

test("usePages works with a fake client that answers at once", (t) => {
  const fake = {
    peek: () => undefined,
    watch(_: unknown, onValue: (page: object) => void) {
      onValue({ items: ["a", "b"], total: 2 });
      return () => undefined;
    },
  };
  const Page = () => usePages(list).items.join("");
  const element = document.createElement("div");
  const root = createRoot(element);
  t.after(() => root.unmount());
  flushSync(() => root.render(<MartinelliProvider client={fake as unknown as Client}>{<Page />}</MartinelliProvider>));
  assert.equal(element.textContent, "ab");
});

test("a refused next starts again with the first page, but only once", async (t) => {
  const refusal = problem("BadRequest", "not-run", { field: "after" });
  const page = await world(t, () => usePages(list, 4));
  page.refuse = (after) => (after ? refusal : undefined);
  await page.pass(100);
  page.refuse = () => undefined;
  await page.pass(2000, 50);
  assert.deepEqual(page.shown?.items, "abcd".split(""));
  page.refuse = (after) => (after ? refusal : undefined);
  await page.pass(2000, 50);
  assert.deepEqual([page.error?.code, page.open.size], ["BadRequest", 0]);
});

test("usePages fails if a quota keeps refusing a later page", async (t) => {
  const page = await world(t, () => usePages(list, 4));
  page.refuse = (after) => (after ? overQuota : undefined);
  await page.pass(5000, 250);
  assert.deepEqual([page.error?.code, page.requests, page.open.size], ["OverQuota", 4, 0]);
});

test("a query outlasts short refusals, shows a lasting one, and recovers", async (t) => {
  const page = await world(t, () => useLiveResult(list.page({ limit: 1 })));
  const refuseFor = async (time: number) => {
    page.refuse = () => overQuota;
    await page.pass(time, 250);
    page.refuse = () => undefined;
    await page.pass(4000, 250);
    return page.shown?.error?.code ?? page.shown?.value?.items[0];
  };
  for (let i = 0; i < 4; i++) assert.equal(await refuseFor(500), "a");
  assert.equal(await refuseFor(20_000), "OverQuota");
  await page.pass(30_000, 250);
  assert.deepEqual(page.shown?.value?.items, ["a"]);
});

test("a query waits for a quota of requests in progress", async (t) => {
  const page = await world(t, () => usePages(list, 1));
  const detail = "the principal has used up its quota (Bytes). Try again in 100ms: the call was not executed";
  page.refuse = () => ({ ...overQuota, detail });
  await page.pass(20_000, 250);
  page.refuse = () => undefined;
  await page.pass(7000, 250);
  assert.deepEqual([page.error, page.shown?.items], [undefined, ["a"]]);
});

test("after a reconnection, a query waits until its old subscription no longer counts", async (t) => {
  const page = await world(t, () => usePages(list, 1));
  await page.pass(100);
  page.refuse = () => overQuota;
  await page.reconnect();
  await page.pass(40_000, 250);
  assert.deepEqual([page.error, page.shown?.items], [undefined, ["a"]]);
  await page.pass(30_000, 250);
  assert.equal(page.error?.code, "OverQuota");
});

test("a watch of a variable waits for its quota, and logs that once", async (t) => {
  const page = await world(t, () => useLive(Items("ada")));
  const logged = t.mock.method(console, "error", () => undefined);
  page.refuse = () => overQuota;
  await page.pass(30_000, 250);
  page.refuse = () => undefined;
  await page.pass(10_000, 250);
  assert.deepEqual([page.shown, logged.mock.callCount()], [page.rows, 1]);
});
