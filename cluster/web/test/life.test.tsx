// The life of a page, in simulated time: it sleeps, changes its user, loses its database, or is rendered on a server.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { parseHTML } from "linkedom";
import { type ReactNode, StrictMode, useState } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";
import { renderToString } from "react-dom/server";

import { useText } from "../src/editing/react.js";
import { typed } from "../src/errors.js";
import { type Client, createClient, createHttpClient, MartinelliError } from "../src/index.js";
import { Host } from "../src/offline/host.js";
import { offline } from "../src/offline/index.js";
import type { Line, LineListener } from "../src/offline/line.js";
import type { FromHost, NodeStatus, ToHost } from "../src/offline/messages.js";
import type { EdgeNode } from "../src/offline/program.js";
import { Tab } from "../src/offline/tab.js";
import { MartinelliProvider, useEvents, useLive, useLiveResult, useObserver, usePages, usePresence, useVariable } from "../src/react.js";
import { ByOwner, Carets, Items, Likes, Listener, Notes, Sales, Texts, Title } from "./app.js";
import { problem, scripted, settle, simulateTime } from "./scripted.js";

const { window, document } = parseHTML("<html><body></body></html>");
Object.assign(globalThis, { window });

type Script = ReturnType<typeof scripted<Tab | undefined>>;

/** Lets a connection be busy for some seconds. Returns after how many seconds of silence the client then gives it up. */
async function fallSilent({ client, silo, pass }: Script, busy: number): Promise<number> {
  await silo.welcome();
  for (let second = 0; second < busy; second++) {
    await pass(1000);
    await silo.say({ id: 0 });
    if ((await silo.rest()).splice(0).some(({ op }) => op === "ping")) await silo.say({ op: "pong" });
  }
  let seconds = 0;
  for (; client.connection.status === "online"; seconds++) await pass(1000);
  await pass(5000);
  return seconds;
}

test("a dead socket is noticed equally soon each time, and only large first values get more time", async (t) => {
  const script = scripted(t);
  script.client.onConnection(() => undefined);
  const took = [];
  for (const busy of [30, 30, 2, 30, 11, 0, 0, 0, 0, 0, 11, 0]) took.push(await fallSilent(script, busy));
  assert.deepEqual(took, [20, 20, 20, 20, 20, 20, 40, 80, 160, 160, 20, 20]);
});

const refuse = ({ silo }: Script) => silo.say({ op: "bye", error: problem("Unauthenticated", "not-run") });

/** Each ends the login of ada, and leaves the client ready for the next welcome. */
const signOuts: Record<string, ((script: Script) => Promise<void>) | undefined> = {
  "without a network": async ({ client, silo }) => {
    client.reconnect();
    await silo.cut();
  },
  "by the silo": async (script) => {
    await refuse(script);
    await script.pass(5000);
  },
  // The page learns of it only by the next welcome.
  "by a new cookie": undefined,
};

function mount(t: TestContext, client: Client, page: ReactNode): () => Promise<string> {
  const element = document.createElement("div");
  const root = createRoot(element);
  t.after(() => root.unmount());
  const tree = <MartinelliProvider client={client}>{page}</MartinelliProvider>;
  flushSync(() => root.render(<StrictMode>{tree}</StrictMode>));
  return async () => {
    for (let i = 0; i < 5; i++) await settle(); // React takes some tasks.
    return element.textContent;
  };
}

function Everything() {
  const [heard, setHeard] = useState("");
  useObserver(Listener, { said: () => undefined }, { register: () => Promise.resolve(), onError: () => setHeard("deaf") }, []);
  return [
    useLive(Items("a"))?.join(),
    useLiveResult(Notes("a")).value?.join(),
    useVariable(Title("a"))[0],
    usePages(ByOwner("a")).items[0]?.title,
    useEvents(Sales("a")).map(({ value }) => value.item),
    useText(Texts("a"))[0] === undefined ? "" : "text",
    heard,
  ].join(" ");
}

/** Answers all subscriptions of `Everything` with the user's name, and returns how many there were. */
async function answerAll({ silo }: Script, name: string): Promise<number> {
  const sent = (await silo.rest()).splice(0);
  const open = sent.filter(({ id }) => !sent.some((other) => other.op === "stop" && other.id === id));
  for (const { id, op, method, size, name: what } of open) {
    let update: object = { value: what === Title("a").target.name ? name : [name] };
    if (size) update = { value: { items: [{ owner: "a", title: name, open: true }], total: 1 } };
    if (op === "events") update = { value: { item: name, count: 1 }, at: "1" };
    if (op === "observe") update = { ref: 1 };
    if (method === "deltas") update = { deltas: [], seed: "seed", writer: "1" };
    await silo.say({ id, update });
  }
  return open.length;
}

for (const [how, signOut] of Object.entries(signOuts)) {
  test(`hooks and watches follow a sign-out ${how}, and a sign-in`, async (t) => {
    const script = scripted(t);
    const { client, silo } = script;
    const text = mount(t, client, <Everything />);
    const seen: unknown[] = [];
    client.watch(
      Title("a"),
      (title) => seen.push(title),
      assert.ifError,
      () => seen.push("reset"),
    );
    const plain: unknown[] = [];
    client.watch(
      Title("a"),
      (title) => plain.push(title),
      (error) => plain.push(error),
    );
    await silo.welcome("ada");
    assert.equal(await answerAll(script, "ada"), 7);
    assert.equal(await text(), "ada ada ada ada ada text ");

    await (signOut ? signOut(script) : silo.cut());
    assert.equal((await text()).trim(), signOut ? "" : "ada ada ada ada ada text");
    await silo.welcome("bob");
    assert.equal((await text()).trim(), "");
    assert.equal(client.peek(Items("a")), undefined);
    assert.equal(await answerAll(script, "bob"), 7);
    assert.equal(await text(), "bob bob bob bob bob text ");
    assert.deepEqual(seen, ["ada", "reset", "bob"]);
    assert.deepEqual(plain, ["ada", "bob"]);
  });

  test(`usePresence drops its value at a sign-out ${how}`, async (t) => {
    const script = scripted(t);
    const { client, silo, pass } = script;
    let show!: (name: string) => void;
    function Caret() {
      const [, set] = usePresence(Carets("a"));
      show = (name) => set({ anchor: "", head: "", name });
      return null;
    }
    const text = mount(t, client, <Caret />);
    const shown = async () => {
      await text();
      await pass(500);
      return JSON.stringify(await silo.rest()).match(/of (ada|bob)/g);
    };
    await silo.welcome("ada");
    show("of ada");
    assert.deepEqual(await shown(), ["of ada"]);
    await (signOut ? signOut(script) : silo.cut());
    await silo.welcome("bob");
    assert.equal(await shown(), null);
    show("of bob");
    assert.deepEqual(await shown(), ["of bob"]);
  });
}

test("an observer that was refused, and a watch with onReset, begin again at the next login", async (t) => {
  const script = scripted(t);
  const { client, silo } = script;
  const seen: unknown[] = [];
  const note = (what: unknown) => seen.push(what instanceof MartinelliError ? what.code : what);
  function Ear() {
    useObserver(Listener, { said: () => undefined }, { register: () => Promise.resolve(note("registered")), onError: note }, []);
    return null;
  }
  const text = mount(t, client, <Ear />);
  client.watch(Title("a"), note, note, () => undefined);
  client.watch(Title("a"), note, () => note("ended"));
  await silo.welcome("guest");
  for (const op of ["watch", "observe"]) await silo.say({ id: (await silo.take(op)).id, error: problem("Denied", "not-run") });
  client.reconnect();
  await silo.welcome("bob");
  await text();
  await answerAll(script, "bob");
  assert.deepEqual(seen, ["Denied", "ended", "Denied", "bob", "registered"]);
});

test("a write of the last user does not show to the next", async (t) => {
  const { client, silo, pass } = scripted(t);
  client.watch(Items("a"), () => undefined);
  await silo.welcome("ada");
  const failed = assert.rejects(client.variable(Items("a")).add("of ada"), { code: "SessionChanged" });
  await silo.say({ id: (await silo.take("write")).id, error: problem("Overloaded", "not-run", { retry: true, retryAfter: 3 }) });
  client.reconnect();
  await silo.welcome("bob");
  await silo.say({ id: (await silo.take("watch")).id, update: { value: [] } });
  assert.deepEqual(client.peek(Items("a")), []);
  await Promise.all([failed, pass(4000)]);
});

/** The line of a tab whose host the test plays. */
function playedLine() {
  const sent: ToHost[] = [];
  let listener!: LineListener;
  const line: Line = { tab: "tab", open: (given) => (listener = given), send: (message) => sent.push(message) };
  const asks = () => sent.splice(0).filter((message) => message.type === "ask");
  const announce = (status: Partial<NodeStatus> = {}) =>
    listener.message({ type: "host", build: "", since: 0, status: { pending: 0, refused: 0, ...status } });
  return { line, asks, announce, tell: (message: FromHost) => listener.message(message), down: () => listener.down() };
}

test("an offline store shows without a silo and after its login has expired, but not after a sign-out or to another user", async (t) => {
  const { line, asks, announce, tell } = playedLine();
  const script = scripted(t, { offline: (thin) => new Tab(thin, line, Infinity, "ada") });
  const { client, silo, pass } = script;
  const shown = async () => {
    for (const { id } of asks()) tell({ type: "values", values: [{ ids: [id], json: '"mine"' }] });
    await settle();
    return client.peek(Title("a"));
  };
  announce();
  client.watch(Title("a"), () => undefined);
  client.reconnect();
  assert.equal(await shown(), "mine");
  await silo.welcome("ada");
  await refuse(script);
  assert.equal(await shown(), "mine");
  client.reconnect();
  await refuse(script);
  assert.equal(await shown(), undefined);
  await pass(5000);
  for (const user of ["bob", "ada", "bob"]) {
    await silo.welcome(user);
    assert.equal(await shown(), user === "ada" ? "mine" : undefined);
    await silo.cut();
  }
});

const lost = (name: string) => ({ name, detail: name, fate: "not-run" as const });

test("a new database is asked to keep what the tab has held, when it has a silo", async (t) => {
  const { line, asks, announce, tell } = playedLine();
  const tab = scripted(t, { offline: (thin) => new Tab(thin, line) }).client.offline;
  announce({ fresh: true });
  const done = Promise.all([tab.hold(Items("a"), Items("b")), tab.create(Items("c")), tab.release(Items("b"))]);
  for (const { id } of asks()) tell({ type: "end", id });
  await done;
  announce();
  announce({ fresh: true, offline: lost("Offline") });
  assert.deepEqual(asks(), []);
  tell({ type: "status", status: { pending: 0, refused: 0, fresh: true } });
  assert.deepEqual(
    asks().map(({ ask }) => ask),
    ["a", "c"].map((key) => ({ op: "hold", targets: [Items(key).target] })),
  );
});

test("writes wait for a new database beyond the default timeout, but not beyond their own", async (t) => {
  const { line, asks, announce, tell, down } = playedLine();
  const { client, pass } = scripted(t, { timeout: 10_000, offline: (thin, { timeout }) => new Tab(thin, line, timeout) });
  const outcomes: string[] = [];
  const like = (options = {}) =>
    void client
      .variable(Likes("a"), options)
      .add(1)
      .then(
        () => outcomes.push("made"),
        (error: unknown) => outcomes.push(typed(error).code),
      );
  announce({ pending: 1 });
  like();
  tell({ type: "status", status: { storage: lost("Cleared"), offline: lost("Offline"), pending: 1, refused: 0 } });
  like();
  like({ timeout: 40_000 });
  await pass(89_000);
  assert.deepEqual([outcomes.splice(0), client.offline.status.unsaved], [["Timeout"], 2]);
  asks();
  down();
  announce({ fresh: true });
  await pass(5000);
  for (let n = 0; n < 2; n++) for (const { id } of asks()) tell({ type: "end", id });
  like();
  await pass(10_000);
  assert.deepEqual(outcomes, ["made", "made", "Timeout"]);
});

test("without a node, a write has the client's timeout", async (t) => {
  const { client, pass } = scripted(t, { timeout: 1000 });
  const codes: string[] = [];
  client
    .variable(Likes("a"))
    .add(1)
    .catch((error: unknown) => codes.push(typed(error).code));
  await pass(1000);
  assert.deepEqual(codes, ["Timeout"]);
});

for (const pending of [0, 2]) {
  test(`a tab says so if a node without a database ends with changes: ${pending}`, async (t) => {
    const { line, asks, announce, tell, down } = playedLine();
    const tab = scripted(t, { offline: (thin) => new Tab(thin, line) }).client.offline;
    const flush = () =>
      tab.flush().then(
        () => "flushed",
        (error: unknown) => typed(error).code,
      );
    const answered = <T,>(done: Promise<T>) => {
      for (const { id } of asks()) tell({ type: "end", id });
      return done;
    };
    announce({ storage: lost("Cleared"), pending: 3 });
    const early = Promise.all([flush(), flush()]);
    down();
    tell({ type: "status", status: { storage: lost("Cleared"), pending, refused: 0 } }); // The host's lock may go before this comes.
    assert.equal(tab.status.state, "loading");
    announce({ fresh: true });
    assert.deepEqual(await answered(early), pending ? ["Lost", "Lost"] : ["flushed", "flushed"]);
    assert.equal(await answered(flush()), "flushed");
    down();
    announce();
    const { code, data } = tab.status.storageError ?? {};
    assert.deepEqual([code, data], pending ? ["Lost", { changes: 2 }] : [undefined, undefined]);

    tell({ type: "status", status: { storage: lost("Cleared"), pending: 1, refused: 0 } });
    down();
    announce({ fresh: true });
    await answered(tab.drain());
    assert.deepEqual([await answered(flush()), tab.status.storageError?.data], ["Lost", { changes: pending + 1 }]);
  });
}

test("a node that has its database gives way to another build at once", (t) => {
  const host = new Host(
    () => Promise.resolve(""),
    () => undefined,
    () => undefined,
  );
  const spent = (host.onSpent = t.mock.fn(() => undefined));
  host.resign();
  assert.equal(spent.mock.callCount(), 1);
});

for (const [name, last, wait] of [
  ["has handed in all", { pending: 0 }, 1],
  ["has a silo that takes nothing", { pending: 1 }, 20_000],
  ["meets another cluster", { pending: 1, offline: lost("OtherCluster") }, 20_000],
] as const) {
  test(`a node without a database answers no write that it cannot store, and stays until it ${name}`, async (t) => {
    const pass = simulateTime(t);
    let status: object = { storage: lost("Cleared"), offline: lost("Offline"), pending: 1 };
    let changed: (() => void) | undefined;
    let taken!: (answer: string) => void;
    const node: EdgeNode = ({ op, once }, _, follower) => {
      changed ??= follower;
      if (once === "taker") return new Promise((resolve) => (taken = resolve));
      if (op === "write") return Promise.reject(new MartinelliError({ code: "Cleared", message: "", fate: "not-run" }));
      return Promise.resolve(JSON.stringify(op === "tabs" ? [] : status));
    };
    const events: string[] = [];
    const host = new Host(
      node,
      (message) => message.type === "end" && events.push(message.id),
      () => undefined,
    );
    host.onSpent = () => events.push("spent");
    await host.start();
    for (const [tab, change] of Object.entries({ adder: { increment: 1 }, taker: { take: 1 } })) {
      host.receive({ type: "ask", tab, id: tab, ask: { op: "write", number: 1, edits: [{ target: Likes("a").target, change }] } });
    }
    host.resign();
    await pass(30_000);
    status = { storage: lost("Cleared"), ...last };
    changed?.();
    await pass(wait);
    assert.deepEqual(events, []);
    taken("");
    await pass(wait);
    assert.deepEqual(events, ["taker", "spent"]);
  });
}

test("with a relative url a server renders the page, and only its requests fail", async (t) => {
  const store = offline({ user: "ada", node: { wasm: "/main.wasm", loader: "/wasm_exec.js" } });
  const refusal = { code: "NotSent", fate: "not-run", message: /The url is relative/ };
  for (const client of [createClient({ url: "/api" }), createClient({ url: "api/", offline: store })]) {
    t.after(() => client.close());
    const page = <MartinelliProvider client={client}>{<Everything />}</MartinelliProvider>;
    assert.equal(renderToString(page).trim(), "");
    await settle();
    await assert.rejects(client.get(Items("a")), refusal);
    await assert.rejects(new Promise((resolve, reject) => client.watch(Items("a"), resolve, reject)), refusal);
  }
  await assert.rejects(createHttpClient({ url: "/api" }).get(Items("a")), refusal);
  const fetch = (url: string) => Promise.resolve(Response.json([url]));
  assert.deepEqual(await createHttpClient({ url: "/api", fetch }).get(Items("a")), ["/api/variables/items/a"]);
});
