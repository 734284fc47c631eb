// Open texts and lists without a server: under seeded schedules, and with a silo that the test plays.
import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { type Delta, idAfter, merged, parseId, rootId } from "../src/editing/delta.js";
import { Draft } from "../src/editing/draft.js";
import { openList, openText, type SharedText } from "../src/editing/index.js";
import { Replica } from "../src/editing/replica.js";
import { Facts } from "../src/editing/sketch.js";
import { createClient, MartinelliError } from "../src/index.js";
import { Host } from "../src/offline/host.js";
import type { LineListener } from "../src/offline/line.js";
import type { FromHost, ToHost } from "../src/offline/messages.js";
import type { EdgeNode } from "../src/offline/program.js";
import { Tab } from "../src/offline/tab.js";
import { onAbort } from "../src/retry.js";
import type { Store } from "../src/store.js";
import { Columns, Texts } from "./app.js";
import { checkSplices, editText, randomSplice, seeded } from "./editing.js";
import { problem, scripted, settle } from "./scripted.js";

/** Fugue as its definition has it: one node for each character. */
function plainText(deltas: Delta[]): string {
  const { places, contents, deleted } = merged(deltas);
  const each = (first: string, length: number) => Array.from({ length }, (_, i) => idAfter(first, i));
  const number = (id: string) => (BigInt(parseId(id)[0]) << 64n) + BigInt(parseId(id)[1]);
  const children = new Map<string, Set<string>>();
  for (const [first, length, parent, isLeft] of places) {
    for (const id of each(first, length)) {
      const key = id === first ? parent + String(isLeft) : `${idAfter(id, -1)}false`;
      children.set(key, (children.get(key) ?? new Set<string>()).add(id));
    }
  }
  const characters = new Map(contents.flatMap(([id, text]) => Array.from(text as string, (c, i) => [idAfter(id, i), c] as const)));
  for (const id of deleted.flatMap((run) => each(...run))) characters.delete(id);
  const side = (key: string) => [...(children.get(key) ?? [])].sort((a, b) => Number(number(a) - number(b))).map(walk);
  const walk = (id: string): string => [...side(`${id}true`), characters.get(id), ...side(`${id}false`)].join("");
  return walk(rootId);
}

function valueOf({ order }: Replica): string {
  return order.shown().reduce((all, { shown }) => all + (shown as string), "");
}

function typed(id: string, text: string, parent = rootId): Delta {
  return merged([{ places: [[id, text.length, parent, false]], contents: [[id, text]] }]);
}

test("replicas follow the definition, whatever parts of deltas they get", () => {
  for (let seed = 1; seed <= 40; seed++) {
    const below = seeded(seed);
    const parts: Partial<Delta>[] = [];
    const writers = ["9", "10", "18446744073709551001", "18446744073709551000"];
    const all = writers.map((writer) => ({ replica: new Replica(true), idSource: { seed: "", writer, last: 0 }, got: [] as typeof parts }));
    for (let step = 0; step < (seed === 1 ? 300 : 15); step++) {
      for (const { replica, idSource, got } of all) {
        const draft = new Draft(replica, idSource);
        const { at, remove, insert } = randomSplice(valueOf(replica), below, seed === 2 && step === 0 ? ["x🍷".repeat(300)] : undefined);
        draft.splice(at, remove, insert ? [insert] : []);
        const { places, contents, deleted } = merged(draft.deltas);
        for (const list of [parts, got]) list.push({ places }, { contents }, { deleted });
        const some = merged(parts.slice(-40).filter(() => below(3) === 0));
        got.push(some);
        replica.join(below(10) ? some : merged([replica.state(), some]));
      }
    }
    const final = plainText([merged(parts)]);
    for (const { replica, got } of all) {
      assert.equal(valueOf(replica), plainText([merged(got)]), `seed ${seed}`);
      for (const other of all) replica.join(other.replica.state());
      assert.equal(valueOf(replica), final, `seed ${seed}`);
      assert.ok(!replica.isContradicted);
    }
  }
});

/** Opens the text "one" of the writer 1, as the writer 5. */
async function opened(t: TestContext, options: object = {}) {
  await settle(); // The last test clears its timers.
  const { client, silo, pass } = scripted(t, options);
  const told: string[] = [];
  const tell = ({ code, fate }: MartinelliError, inserted = "") => void told.push(`${code} ${fate} ${inserted}`.trim());
  const opening = openText(client, Texts("k"), { onRefusal: tell, onError: tell });
  let id = 0;
  const state = async (...deltas: Delta[]) => {
    ({ id } = await silo.take("watch"));
    await silo.say({ id, update: { seed: "s", writer: "5", deltas } });
  };
  await silo.welcome();
  await state(typed("1.1", "one"));
  const text = await opening;
  checkSplices(text);
  /** Answers the next write, and returns what it inserts. */
  const answer = async (error?: object) => {
    const { id, body } = await silo.take("write");
    await silo.say({ id, error });
    return (body as { delta: Delta }).delta.contents.map(([, value]) => value as string).join("");
  };
  const remote = (delta: Partial<Delta>) => silo.say({ id, update: { deltas: [merged([delta])] } });
  return { client, silo, pass, text, told, state, answer, remote };
}

test("cursors stay at their characters, and undo leaves the edits of others", async (t) => {
  const { text, remote } = await opened(t);
  text.splice(3, 0, " 🍷s");
  const cursors = [text.cursor(6), text.cursor(6, "before"), text.cursor(0), text.cursor(7, "before"), ">8.1", "junk"];
  await remote({ places: [["2.1", 2, "5.3", true]], contents: [["2.1", "XY"]], deleted: [["1.1", 1]] });
  const positions = () => cursors.map((cursor) => text.position(cursor));
  assert.deepEqual([text.value, positions()], ["ne 🍷XYs", [5, 7, 0, 8, undefined, undefined]]);
  for (const at of [4, 9, -1, 0.5, NaN]) assert.throws(() => text.splice(at, 0, "x"), RangeError);
  text.set("n\ud83c");
  assert.deepEqual([text.value, positions().slice(0, 2)], ["n\ufffd", [2, 2]]);
  const steps = (["undo", "undo", "undo", "redo", "redo", "undo", "undo"] as const).map((way) => text[way]() && text.value);
  assert.deepEqual(steps, ["ne 🍷XYs", "neXY", false, "ne 🍷XYs", "n\ufffd", "ne 🍷XYs", "neXY"]);
});

test("alone, undo and redo pass through all values of a list", async (t) => {
  const { client, silo } = scripted(t);
  const opening = openList(client, Columns("k"), { onRefusal: () => undefined });
  await silo.welcome();
  await silo.say({ id: (await silo.take("watch")).id, update: { seed: "s", writer: "5", deltas: [] } });
  const [list, below] = [await opening, seeded(1)];
  const values = [list.value];
  for (let step = 0; step < 200; step++) {
    if (list.length < 3 || below(4) === 0) list.insert(below(list.length + 1), `${step}a`, `${step}b`);
    else if (below(3) === 0) list.splice(below(list.length - 1), 2);
    else list.move(below(list.length), below(list.length));
    if (list.value !== values.at(-1)) values.push(list.value);
    if (below(5) === 0 && list.undo()) assert.deepEqual(list.value, values.splice(-2, 2, list.value)[0]);
  }
  for (const way of ["undo", "redo", "undo"] as const) {
    for (const value of values.reverse().slice(1)) assert.deepEqual(list[way]() && list.value, value);
  }
});

test("a refusal takes back its edit and those that build on it, and no others", async (t) => {
  const { text, told, answer } = await opened(t);
  text.splice(2, 1, "!");
  text.splice(3, 0, "?");
  text.splice(0, 0, "g");
  const flushed = assert.rejects(text.flush(), { code: "Denied" });
  const denied = problem("Denied", "not-run");
  assert.deepEqual([await answer(denied), await answer(denied), await answer()], ["!?g", "!", "g"]);
  assert.deepEqual([text.value, text.unsaved, told], ["gone", 0, ["Denied not-run !", "Denied not-run ?"]]);
  assert.deepEqual([text.undo(), text.undo(), text.value], [true, false, "one"]);
  await flushed;
});

test("an undo that is too large for a silo goes in parts, and a replacement does not", async (t) => {
  const { silo, text, told, answer } = await opened(t);
  const [long, tooLarge] = ["🍷abc".repeat(100), problem("TooLarge", "not-run")];
  text.splice(0, 3, long);
  await answer(tooLarge);
  assert.deepEqual([text.value, told.splice(0).length], ["one", 1]);
  text.splice(0, 3, long);
  await answer();
  text.splice(0, text.length);
  await answer();
  text.undo();
  const saved = [];
  while (text.unsaved > 0) {
    const fits = JSON.stringify((await silo.rest())[0]).length < 300;
    const inserted = await answer(fits ? undefined : tooLarge);
    if (fits) saved.push(inserted);
  }
  assert.deepEqual([text.value, saved.join(""), saved.length > 1, told], [long, long, true, []]);
});

/** Replaces the text and its replacement, so that the next undo inserts much and deletes "new". */
async function beforeALargeUndo(text: SharedText, size: number, save: () => Promise<unknown>): Promise<string> {
  const long = "x".repeat(size);
  for (const value of [long, "new"]) {
    text.splice(0, text.length, value);
    await save();
  }
  return long;
}

for (const [how, size] of Object.entries({ "at once": 400_000, "after a try": 4000 })) {
  test(`an undo that is divided ${how} deletes nothing if an insertion is refused`, async (t) => {
    const { silo, text, told, answer } = await opened(t);
    await beforeALargeUndo(text, size, answer);
    text.undo();
    if (how === "after a try") await answer(problem("TooLarge", "not-run"));
    while (text.unsaved > 0) {
      assert.match(JSON.stringify(await silo.rest()), /"deleted":\[\]/);
      await answer(problem("Denied", "not-run"));
    }
    assert.deepEqual([text.value, told.length, await silo.rest()], ["new", 1, []]);
  });
}

for (const isRefused of [false, true]) {
  test(`the node gets the deletions of a divided undo only when it has stored the insertions: ${isRefused ? "never" : "last"}`, async (t) => {
    const { text, tab, sent, start, last } = await beforeTheNode(t);
    const end = async (name?: string) => {
      tab.message({ type: "end", id: await last("write"), ...(name && { problem: { name, detail: "", fate: "not-run" } }) });
      await settle();
    };
    start();
    const json = JSON.stringify({ seed: "s", writer: "6", deltas: [typed("1.1", "one")] });
    tab.message({ type: "values", values: [{ ids: [await last("watch")], json }] });
    const long = await beforeALargeUndo(text, 4000, end);
    text.undo();
    const flushed = text.flush().then(
      () => text.unsaved,
      (error: unknown) => (error as MartinelliError).code,
    );
    await end("TooLarge");
    sent.splice(0, sent.length - 1);
    await end(isRefused ? "Full" : undefined);
    for (let n = 0; n < 10; n++) await end(isRefused ? "NotHeld" : undefined);
    const deletions = JSON.stringify(sent).match(/"deleted":\[\[/g)?.length;
    assert.deepEqual([text.value, text.unsaved, deletions, await flushed], isRefused ? ["new", 0, undefined, "Full"] : [long, 0, 1, 0]);
  });
}

test("the deletion of a divided undo builds on each insertion that the node has stored", async (t) => {
  const { text, tab, sent, start, last } = await beforeTheNode(t);
  const storeAll = async () => {
    while (text.unsaved > 0) {
      tab.message({ type: "end", id: await last("write") });
      await settle();
    }
  };
  start();
  const json = JSON.stringify({ seed: "s", writer: "6", deltas: [typed("1.1", "one")] });
  tab.message({ type: "values", values: [{ ids: [await last("watch")], json }] });
  const long = await beforeALargeUndo(text, 400_000, storeAll);
  const undone = sent.length;
  text.undo();
  await storeAll();
  const deltasOf = (message: ToHost) =>
    message.type === "ask" && message.ask.op === "write" ? message.ask.edits.map(({ change }) => change.delta as Delta) : [];
  const [earlier, parts] = [sent.slice(0, undone).flatMap(deltasOf), sent.slice(undone).flatMap(deltasOf)];
  const deletion = parts.pop() as Delta;
  /** Gives the deletion to a silo that has only some of the insertions. */
  const withOnly = (insertions: Delta[]) => {
    const replica = new Replica(true);
    for (const delta of [typed("1.1", "one"), ...earlier, ...insertions, deletion]) replica.join(delta);
    return { isSupported: replica.supports(deletion), isRestored: valueOf(replica) === long };
  };
  assert.deepEqual([parts.length > 1, withOnly(parts)], [true, { isSupported: true, isRestored: true }]);
  for (const refused of parts) assert.equal(withOnly(parts.filter((part) => part !== refused)).isSupported, false);
});

test("a page takes a difference only if it leads to the silo's state", async (t) => {
  t.mock.method(Math, "random", () => 0.5); // the salt
  const { silo, text, remote, state } = await opened(t);
  const [long, added] = [typed("2.1", "x".repeat(20_000), "1.3"), typed("3.1", "y", "2.20000")];
  await remote(long);
  const answer = async (update: object) => {
    const { id, after = "" } = await silo.take("watch");
    await silo.say({ id, update });
    return atob(after.replace("sketch:", "")).length;
  };
  await silo.cut();
  await silo.welcome();
  assert.equal(await answer({ again: true }), 4612);
  const sum = new Facts([typed("1.1", "one"), long, added]).sum();
  assert.deepEqual([await answer({ sum, deltas: [added] }), text.value.slice(-2)], [36868, "xy"]);
  await silo.cut();
  await silo.welcome();
  await answer({ sum: new Facts([typed("1.1", "own"), long, added]).sum(), deltas: [] });
  assert.equal((await silo.rest()).at(-1)?.after, "sketch:");
  await state(typed("1.1", "own"));
  assert.equal(text.value, "own");
  await remote(long);
  await silo.cut();
  await silo.welcome();
  // So answers a silo that knows no sketches.
  assert.deepEqual([await answer({ seed: "s", writer: "6", deltas: [typed("1.1", "old")] }), text.value], [4612, "old"]);
});

test("edits outlast a connection, and a replica that has confirmed them", async (t) => {
  const { silo, text, told, state, answer, pass } = await opened(t);
  text.splice(3, 0, "s");
  await answer();
  text.splice(4, 0, "elf");
  await silo.cut();
  await silo.welcome();
  await state(typed("1.1", "one"));
  assert.equal(await answer(problem("Unavailable", "not-run", { retry: true })), "elf");
  text.close();
  await pass(1000);
  assert.deepEqual([await answer(), text.value, told], ["self", "oneself", []]);
  await silo.take("stop");
});

test("an edit is given back if the silos have lost what it builds on", async (t) => {
  const { silo, text, told, state, answer, pass } = await opened(t);
  text.splice(3, 0, "s");
  await silo.cut();
  await silo.welcome();
  await state(typed("1.1", "o"));
  await answer(problem("Unavailable", "not-run", { retry: true }));
  for (const letter of "olleh") {
    text.splice(0, 0, letter); // Other edits do not put that off.
    await pass(9000);
    await answer();
  }
  assert.deepEqual([text.value, text.unsaved, told], ["helloo", 0, ["Lost unknown s"]]);
});

test("edits outlast a silo whose build lacks the variable", async (t) => {
  const { silo, text, told, state, answer, pass } = await opened(t);
  await silo.cut();
  text.splice(3, 0, "s");
  await silo.welcome();
  const error = problem("NotFound", "not-run");
  await silo.say({ id: (await silo.take("watch")).id, error });
  await answer(error);
  await pass(6000);
  await state(typed("1.1", "one"));
  assert.deepEqual([await answer(), text.value, told], ["s", "ones", []]);
});

/** Opens the text "one" from the socket of a client whose node is still loading. */
async function beforeTheNode(t: TestContext) {
  let tab!: LineListener;
  const sent: ToHost[] = [];
  const line = { tab: "a", open: (listener: LineListener) => (tab = listener), send: (message: ToHost) => sent.push(message) };
  const page = await opened(t, { offline: (thin: Store) => new Tab(thin, line) });
  const start = (status: object = {}) => tab.message({ type: "host", build: "", since: 0, status: { pending: 0, refused: 0, ...status } });
  const last = async (op: string) => {
    await settle();
    return sent.findLast((message) => message.type === "ask" && message.ask.op === op)?.id ?? "";
  };
  return { ...page, tab, sent, start, last };
}

test("a node that comes late stores the edits that wait for a silo", async (t) => {
  const { silo, text, tab, start, last } = await beforeTheNode(t);
  await silo.cut();
  tab.down(new MartinelliError({ code: "NodeFailed", message: "", fate: "not-run" }));
  text.splice(3, 0, "s");
  start();
  const json = JSON.stringify({ seed: "s", writer: "6", deltas: [typed("1.1", "one")] });
  tab.message({ type: "values", values: [{ ids: [await last("watch")], json }] });
  text.splice(4, 0, "elf");
  for (let n = 0; n < 2; n++) tab.message({ type: "end", id: await last("write") });
  await settle();
  assert.deepEqual([text.value, text.unsaved], ["oneself", 0]);
});

test("edits have the seed that friends may see, unless they go to a silo", async (t) => {
  const { silo, text, tab, sent, start, last } = await beforeTheNode(t);
  start();
  const json = JSON.stringify({ seed: "s", writer: "6", shared: { seed: "9.8", writer: "7" }, deltas: [typed("1.1", "one")] });
  tab.message({ type: "values", values: [{ ids: [await last("watch")], json }] });
  text.splice(3, 0, "s");
  tab.message({ type: "end", id: await last("write") });
  assert.match(JSON.stringify(sent), /"seed":"9\.8".*\["7\.1","s"\]/);
  tab.down(new MartinelliError({ code: "NodeFailed", message: "", fate: "not-run" }));
  text.splice(0, 0, "t");
  assert.match(JSON.stringify(await silo.take("write")), /"seed":"s".*\["5\.1","t"\]/);
});

test("an edit with the seed for friends waits for a node that lags", async (t) => {
  const { silo, text, told, tab, start, last } = await beforeTheNode(t);
  const json = JSON.stringify({ seed: "s", writer: "6", shared: { seed: "9.8", writer: "7" }, deltas: [typed("1.1", "one")] });
  const problem = { name: "NotHeld", detail: "", fate: "not-run" } as const;
  start();
  const overtaking = await last("watch");
  tab.message({ type: "missing", id: overtaking, problem });
  tab.message({ type: "values", values: [{ ids: [await last("watch")], json }] });
  text.splice(3, 0, "s");
  tab.message({ type: "end", id: await last("write"), problem });
  assert.deepEqual([await silo.rest(), text.unsaved], [[], 1]);
  tab.message({ type: "values", values: [{ ids: [overtaking], json }] });
  tab.message({ type: "end", id: await last("write") });
  await settle();
  assert.deepEqual([text.value, text.unsaved, told], ["ones", 0, []]);
});

test("an edit waits while a node with a new database has no copy", async (t) => {
  const { silo, text, told, tab, sent, start, last, pass } = await beforeTheNode(t);
  const json = JSON.stringify({ seed: "s", writer: "6", deltas: [typed("1.1", "one")] });
  const problem = { name: "NotHeld", detail: "", fate: "not-run" } as const;
  start();
  tab.message({ type: "values", values: [{ ids: [await last("watch")], json }] });
  await silo.cut();
  tab.down();
  start({ fresh: true, offline: { ...problem, name: "Offline" } });
  const watch = await last("watch");
  tab.message({ type: "missing", id: watch, problem });
  text.splice(0, 3, "two");
  tab.message({ type: "end", id: await last("write"), problem });
  await pass(60_000);
  sent.length = 0;
  text.splice(3, 0, "s");
  assert.deepEqual([text.value, text.unsaved, told, await last("write")], ["twos", 2, [], ""]);
  tab.message({ type: "values", values: [{ ids: [watch], json }] });
  for (let n = 0; n < 2; n++) tab.message({ type: "end", id: await last("write") });
  await settle();
  assert.deepEqual([text.value, text.unsaved, told], ["twos", 0, []]);
});

test("a text stays with the socket if the node lacks its type", async (t) => {
  const { text, told, tab, start, last, state, answer } = await beforeTheNode(t);
  text.splice(3, 0, "s");
  start();
  for (const op of ["write", "watch"])
    tab.message({ type: "end", id: await last(op), problem: { name: "Unsupported", detail: "", fate: "not-run" } });
  await state(typed("1.1", "one"));
  assert.deepEqual([await answer(), text.value, told], ["s", "ones", []]);
});

test("a splice by position is not made on a copy that is older than what was shown", async (t) => {
  const { client, silo, start } = await beforeTheNode(t);
  client.watch(Columns("k"), () => undefined);
  await silo.say({ id: (await silo.take("watch")).id, update: { value: ["new", "old"] } });
  start({ offline: problem("Offline", "not-run") });
  await assert.rejects(client.variable(Columns("k")).splice(0, 1), { code: "NotHeld" });
});

test("edits are not sent as the next user", async (t) => {
  const { silo, text, told } = await opened(t);
  await silo.cut();
  text.splice(3, 0, "s");
  await silo.welcome("bob");
  assert.deepEqual([await silo.rest(), text.isOpen, told], [[], false, ["SessionChanged not-run s", "SessionChanged not-run"]]);
});

test("an id with two places makes the page read the state again", async (t) => {
  const { text, remote, state } = await opened(t);
  await remote({ places: [["1.3", 1, "1.2", true]] });
  await state(typed("1.1", "on"), merged([{ places: [["1.3", 1, "1.2", true]], contents: [["1.3", "w"]] }]));
  assert.equal(text.value, "own");
});

class Silent {
  addEventListener = () => undefined;
  send = () => undefined;
  close = () => undefined;
}

test("an edit whose host has ended is taken back if the next host's state lacks it", async (t) => {
  let tab!: LineListener;
  const sent: ToHost[] = [];
  const line = { tab: "a", open: (listener: LineListener) => (tab = listener), send: (message: ToHost) => sent.push(message) };
  const client = createClient({ url: "http://127.0.0.1/api", WebSocket: Silent, offline: (thin) => new Tab(thin, line) });
  t.after(() => client.close());
  const json = JSON.stringify({ seed: "s", writer: "5", deltas: [typed("1.1", "one")] });
  const serve = async () => {
    sent.length = 0;
    tab.message({ type: "host", build: "", since: 0, status: { pending: 0, refused: 0 } });
    for (await settle(); sent.length > 0; await settle()) {
      const { id, ask } = sent.pop() as ToHost & { type: "ask" }; // The last request is answered first.
      tab.message(ask.op === "watch" ? { type: "values", values: [{ ids: [id], json }] } : { type: "end", id });
    }
  };
  const [text] = await Promise.all([openText(client, Texts("k")), serve()]);
  text.splice(3, 0, "!");
  tab.down();
  await serve();
  assert.deepEqual([text.value, text.unsaved], ["one", 0]);
});

/** Two tabs type over a model of the node, while hosts crash and stored edits are refused. test/browser has the real node. */
async function typeInTabs(seed: number, tick: () => void): Promise<void> {
  const below = seeded(seed);
  const disk = { deltas: [] as Delta[], trail: 0, writers: 0, receipts: new Map<unknown, unknown>() };
  const tabs = ["a", "b"].map((tab) => ({ tab, sent: [] as ToHost[], inbox: [] as FromHost[], isUp: false, listener: {} as LineListener }));
  const clients = tabs.map((it) => {
    const line = {
      tab: it.tab,
      open: (listener: LineListener) => (it.listener = listener),
      send: (m: ToHost) => it.isUp && it.sent.push(m),
    };
    return createClient({ url: "http://127.0.0.1/api", WebSocket: Silent, offline: (thin) => new Tab(thin, line) });
  });

  function startHost() {
    const steps: (() => void)[] = [];
    const followers = new Set<() => void>();
    const changed = () => followers.forEach((follower) => follower());
    const node: EdgeNode = async ({ op, method, after = "", once, id, body }, signal, follower) => {
      await new Promise<void>((resume) => steps.push(resume));
      let answer: object = { pending: 0, refused: 0 };
      if (method) {
        const [trail, number] = parseId(after as string);
        const whole = trail === String(disk.trail) ? undefined : { seed: "s", writer: String(++disk.writers) };
        answer = { at: `${disk.trail}.${disk.deltas.length}`, ...whole, deltas: disk.deltas.slice(whole ? 0 : number) };
      } else if (op === "write" && disk.receipts.get(once) !== id) {
        disk.receipts.set(once, id);
        disk.deltas.push(...(body as { body: { delta: Delta } }[]).map(({ body }) => body.delta));
        changed();
      } else if (follower) {
        followers.add(follower);
        follower();
        await new Promise<void>((end) => onAbort(signal, end));
      }
      await new Promise<void>((resume) => steps.push(resume));
      return JSON.stringify(answer);
    };
    const post = (message: FromHost) => tabs.forEach(({ inbox }) => inbox.push(message));
    for (const tab of tabs) Object.assign(tab, { sent: [], inbox: [], isUp: false }).listener.down();
    post({ type: "host", build: "", since: 0, status: { pending: 0, refused: 0 } });
    return { host: new Host(node, post, () => undefined), steps, changed };
  }

  let term = startHost();
  const step = async () => {
    for (const tab of tabs) {
      for (const message of tab.sent.splice(0, below(4) ? 0 : 1)) term.host.receive(message);
      for (const message of tab.inbox.splice(0, below(2))) Object.assign(tab, { isUp: true }).listener.message(message);
    }
    term.steps.splice(below(term.steps.length || 1), 1)[0]?.();
    tick();
    await settle();
  };
  const rest = async () => {
    for (let idle = 0; idle < 3;) {
      await step();
      idle = term.steps.length || tabs.some((tab) => tab.sent[0] ?? tab.inbox[0]) ? 0 : idle + 1;
    }
  };
  const opening = Promise.all(clients.map((client) => openText(client, Texts("k"))));
  await rest();
  const texts = await opening;
  texts.forEach(checkSplices);
  for (let round = 0; round < 10; round++) {
    for (let n = below(30); n > 0; n--) {
      for (const text of texts) if (below(10) === 0) editText(text, below);
      await step();
    }
    if (below(2) && disk.deltas.pop()) disk.trail++;
    term.changed();
    if (below(2)) term = startHost();
    await rest();
    for (const text of texts) assert.deepEqual([text.value, text.unsaved], [plainText(disk.deltas), 0], `seed ${seed}`);
  }
  for (const client of clients) client.close();
}

test("tabs show what the node has, after crashes of hosts and refusals", async (t) => {
  await settle();
  t.mock.timers.enable({ apis: ["setTimeout"] });
  t.mock.method(performance, "now", () => 0);
  for (let seed = 1; seed <= 20; seed++) await typeInTabs(seed, () => t.mock.timers.tick(1));
});
