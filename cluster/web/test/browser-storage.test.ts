// What WebKit does to a page, under Node.js: released locks, closed or silent databases, and Blobs that cannot be stored.
// test/webkit has the same events in the real browser.
import "fake-indexeddb/auto";

import assert from "node:assert/strict";
import { beforeEach, test, type TestContext } from "node:test";

import { forceCloseDatabase } from "fake-indexeddb";

import { DeviceFiles } from "../src/files/device.js";
import { save } from "../src/files/index.js";
import { type FileState, watchFile } from "../src/files/watch.js";
import { withLock } from "../src/locks.js";
import { erase } from "../src/offline/erase.js";
import { BrowserLine } from "../src/offline/line.js";
import type { FromWorker, Message, Settings } from "../src/offline/messages.js";
import { guardStorage } from "../src/offline/storage.js";
import { Tab } from "../src/offline/tab.js";
import { by, file, string } from "../src/schema.js";
import { SharedRecord } from "../src/shared-record.js";
import { Likes } from "./app.js";
import { FakeChannel, FakeLocks, FakeStorage, FakeWorker } from "./page-fakes.js";
import { scripted, settle } from "./scripted.js";

const Photos = by(string, file("photos"));
const photo = new Blob(["bytes"], { type: "image/png" });
const settings: Settings = { store: "s", user: "ada", sync: "", keep: 0, maxPending: 0, wasm: "", loader: "", build: "", opened: 0 };
const status = { pending: 0, refused: 0 };

let locks: FakeLocks;
let page: EventTarget;

beforeEach(() => {
  locks = new FakeLocks();
  page = new EventTarget();
  FakeWorker.started.length = 0;
  Object.defineProperty(globalThis, "navigator", { value: { locks, onLine: true }, configurable: true });
  Object.assign(globalThis, {
    indexedDB: new IDBFactory(),
    BroadcastChannel: FakeChannel,
    Worker: FakeWorker,
    localStorage: new FakeStorage(),
    document: new EventTarget(),
    addEventListener: page.addEventListener.bind(page),
  });
});

/** Lets the fake database finish, which takes a turn of the event loop for each step. */
async function settleAll(): Promise<void> {
  for (let turn = 0; turn < 100; turn++) await settle();
}

/** Returns a client with a tab and files. The test plays the host, and the silo answers each request for a file. */
async function openTab(t: TestContext, store = "s") {
  const requests: string[] = [];
  const fetch = (_: string, { method = "" }: RequestInit) => {
    requests.push(method);
    const stored = Response.json({ size: photo.size, type: photo.type, time: "2026-01-02T03:04:05Z", tag: "t1" });
    return Promise.resolve(method === "PUT" ? stored : new Response(photo, { headers: { ETag: '"t1"' } }));
  };
  const files = new DeviceFiles(store, "ada", { bytes: 1 << 20, time: Infinity });
  const line = new BrowserLine(
    { ...settings, store },
    () => Promise.resolve(""),
    () => undefined,
  );
  const { client, pass, silo } = scripted(t, { fetch, offline: (thin) => new Tab(thin, line, Infinity, "ada", files) });

  const heard: Message[] = [];
  const host = new FakeChannel("s");
  host.onmessage = ({ data }) => heard.push(data as Message);
  t.after(() => host.close());
  void locks.request("s host h", {}, () => new Promise(() => undefined), "worker");
  const announce = async () => {
    await settleAll();
    host.postMessage({ type: "host", host: "h", build: "", since: 0, status });
    await settleAll();
  };
  await announce();

  const asks = () => heard.splice(0).flatMap((message) => (message.type === "ask" ? [message] : []));
  const watch = (key: string) => {
    const states: FileState["state"][] = [];
    void watchFile(client, Photos(key), ({ state }) => states.push(state), files.life);
    return states;
  };
  return { client, silo, files, pass, requests, announce, asks, watch };
}

function leavePage(): void {
  page.dispatchEvent(Object.assign(new Event("pagehide"), { persisted: true }));
  locks.releasePage();
}

function returnToPage(): void {
  page.dispatchEvent(Object.assign(new Event("pageshow"), { persisted: true }));
}

function goBack(): void {
  leavePage();
  returnToPage();
}

test("work under a lock runs once, and has its lock again after Back", async () => {
  const finish: (() => void)[] = [];
  const work = (result: string) => () => new Promise((resolve) => finish.push(() => resolve(result)));
  const results = Promise.all([withLock("a", work("first")), withLock("a", work("second"))]);
  await settle();

  goBack();
  await settle();
  assert.deepEqual([locks.held(), finish.length], [["a"], 1]);

  finish[0]?.();
  await settle();
  finish[1]?.();
  assert.deepEqual(await results, ["first", "second"]);
  await assert.rejects(
    withLock("a", () => AbortSignal.abort().throwIfAborted()),
    { name: "AbortError" },
  );
});

test("after Back, a tab joins again, and repeats its watches and unsent writes, but not the write that was under way", async (t) => {
  const { client, announce, asks } = await openTab(t);
  client.watch(Likes("a"), () => undefined);
  const inDoubt = assert.rejects(client.variable(Likes("a")).add(1), { code: "Unknown", fate: "unknown" });
  client
    .variable(Likes("a"))
    .add(2)
    .catch(() => undefined); // The test ends without an answer.
  await settleAll();
  assert.deepEqual(
    asks().map(({ ask }) => ask.op),
    ["watch", "write"],
  );

  goBack();
  await announce();
  const again = asks();
  assert.deepEqual(
    again.map(({ ask }) => (ask.op === "write" ? ask.edits[0]?.change : ask.op)),
    ["watch", { increment: "2" }],
  );
  assert.deepEqual(locks.held(), ["s host h", `s tab ${again[0]?.tab ?? ""}`]);
  assert.equal(FakeWorker.started.length, 2);
  await inDoubt;

  locks.releaseWorker();
  await settleAll();
  assert.equal(client.offline.status.state, "loading", "the tab has noticed the end of its host");
});

test("a page whose store was erased while it was in the cache closes its client, and starts no worker", async (t) => {
  const { client } = await openTab(t, "martinelli//ada");
  const errors: string[] = [];
  client.watch(
    Likes("a"),
    () => undefined,
    ({ code }) => errors.push(code),
  );
  t.mock.method(FakeChannel.prototype, "postMessage", () => undefined); // A page in the cache hears nothing.

  leavePage();
  await erase({ user: "bob" });
  returnToPage();
  await settleAll();
  assert.deepEqual([client.offline.status.state, FakeWorker.started.length], ["loading", 2]);

  leavePage();
  await erase({ user: "ada" });
  assert.equal(localStorage.length, 0);
  returnToPage();
  assert.equal(client.offline.status.state, "closed");
  await settleAll();
  assert.deepEqual([errors, FakeWorker.started.length], [["Closed"], 2]);
});

/** Has the tab's worker report that it has lost IndexedDB, and waits for the next. */
async function loseStorage(pass: (time: number) => Promise<void>): Promise<void> {
  const data: FromWorker = { type: "failed", stage: "storage", problem: { name: "NodeFailed", detail: "lost", fate: "unknown" } };
  FakeWorker.started.at(-1)?.onmessage?.({ data });
  await pass(5000);
}

test("a worker that has lost its storage is replaced, however often that happens, unless new workers lack it too", async (t) => {
  const { client, pass, announce } = await openTab(t);
  locks.releaseWorker();
  for (let round = 0; round < 5; round++) {
    await loseStorage(pass);
    await announce();
  }
  assert.deepEqual([FakeWorker.started.length, client.offline.status.state], [6, "loading"]);

  for (let round = 0; round < 4; round++) await loseStorage(pass);
  assert.deepEqual([FakeWorker.started.length, client.offline.status.state], [10, "unavailable"]);
});

/** Has `indexedDB.open` return requests that fail as in Safari, or that never end. */
function breakOpening(t: TestContext, how: "lost" | "silent") {
  return t.mock.method(indexedDB, "open", () => {
    const request = { error: new DOMException("Connection to Indexed Database server lost", "UnknownError"), onerror: () => undefined };
    if (how === "lost") setImmediate(() => request.onerror());
    return request;
  }).mock;
}

test("a write that fails with the worker's storage gets no answer, so that its tab repeats it", async (t) => {
  const losses: string[] = [];
  const node = guardStorage(
    () => Promise.reject(new Error("not stored")),
    "s",
    ({ name }) => losses.push(name),
  );
  await assert.rejects(node({ op: "write" }), /not stored/);
  assert.deepEqual([losses.length, await indexedDB.databases()], [0, []]);

  breakOpening(t, "lost");
  assert.equal(await Promise.race([node({ op: "write" }), settleAll()]), undefined);
  assert.deepEqual(losses, ["UnknownError"]);
});

test("a write to a full disk fails, and its worker stays, although no new database can be opened", async (t) => {
  const open = indexedDB.open.bind(indexedDB);
  const existing = open("s");
  await settleAll();
  existing.result.close();
  const broken = breakOpening(t, "lost");
  const fail = indexedDB.open.bind(indexedDB);
  broken.restore();
  t.mock.method(indexedDB, "open", (name: string) => (name === "s" ? open(name) : fail(name)));

  const node = guardStorage(
    () => Promise.reject(new Error("full")),
    "s",
    () => undefined,
  );
  await assert.rejects(Promise.race([node({ op: "write" }), settleAll()]), /full/);
});

/** Returns a function that returns the connection of the last transaction. */
function lastConnection(t: TestContext): () => IDBDatabase {
  const { mock } = t.mock.method(IDBDatabase.prototype, "transaction");
  return () => mock.calls.at(-1)?.this as IDBDatabase;
}

const closeByForce = forceCloseDatabase as unknown as (database: IDBDatabase) => void;

test("a closed connection is opened again, and only a missing database counts as a loss", async (t) => {
  const connection = lastConnection(t);
  const { client, files, pass } = await openTab(t);
  const state = () => [client.offline.status.pending, client.offline.status.storageError?.code];
  await save(client, Photos("a"), photo);

  const opening = breakOpening(t, "lost");
  closeByForce(connection());
  await settleAll();
  assert.deepEqual(state(), [1, "NoStorage"]);
  opening.restore();
  await pass(2000);
  await settleAll();
  assert.deepEqual(state(), [1, undefined]);

  connection().close(); // No event tells of this.
  await save(client, Photos("b"), photo);
  assert.deepEqual(state(), [2, undefined]);

  connection().close();
  indexedDB.deleteDatabase("s files");
  await files.refresh();
  assert.deepEqual(state(), [0, "Lost"]);
});

test("a document that has lost IndexedDB goes on through one new frame, for its files, its login and its workers", async (t) => {
  const connection = lastConnection(t);
  const { client, pass } = await openTab(t);
  const record = new SharedRecord<{ token: string }>("login", () => undefined);
  await record.update(() => ({ token: "kept" }));
  await save(client, Photos("a"), photo);

  class FrameWorker extends FakeWorker {}
  const frame = { style: {}, contentWindow: { indexedDB, Worker: FrameWorker } as object | null };
  const append = t.mock.fn();
  t.after(() => (frame.contentWindow = null));
  Object.assign(document, { createElement: () => frame, documentElement: { append } });
  Object.assign(globalThis, { indexedDB: new IDBFactory() });
  breakOpening(t, "lost");
  closeByForce(connection());

  await save(client, Photos("b"), photo);
  assert.deepEqual([client.offline.status.pending, client.offline.status.storageError], [2, undefined]);
  assert.deepEqual(await record.read(), { token: "kept" });
  await loseStorage(pass);
  assert.ok(FakeWorker.started.at(-1) instanceof FrameWorker);
  assert.equal(append.mock.callCount(), 1);
});

test("a device that stores no Blob shows and uploads files, and reports why it keeps none", async (t) => {
  const { client, requests, watch } = await openTab(t);
  for (const method of ["add", "put"] as const) {
    // eslint-disable-next-line @typescript-eslint/unbound-method -- it is called with its object
    const original = IDBObjectStore.prototype[method];
    t.mock.method(IDBObjectStore.prototype, method, function (this: IDBObjectStore, value: unknown, key?: IDBValidKey) {
      if (value instanceof Blob) throw new DOMException("Error preparing Blob/File data", "UnknownError");
      return original.call(this, value, key);
    });
  }

  const states = watch("a");
  await settleAll();
  assert.deepEqual(states, ["ready"]);
  assert.match(client.offline.status.storageError?.message ?? "", /cannot store files .*Error preparing Blob/);
  await save(client, Photos("b"), photo);
  assert.deepEqual(requests, ["GET", "PUT"]);
});

test("a database that never answers delays a file by a second, and a save by ten", async (t) => {
  const { client, files, pass, requests, watch } = await openTab(t);
  files.database.disconnect();
  breakOpening(t, "silent");
  const states = watch("a");
  const saved = save(client, Photos("b"), photo);
  await pass(1000);
  await settleAll();
  assert.deepEqual(states, ["ready"]);

  await pass(10_000);
  await saved;
  assert.deepEqual(requests, ["GET", "PUT"]);
  assert.match(client.offline.status.storageError?.message ?? "", /does not answer/);
});

/** Keeps a transaction of another tab open, until the result is called. */
async function occupyDatabase(): Promise<() => void> {
  const opening = indexedDB.open("s files");
  await settleAll();
  const blobs = opening.result.transaction("blobs", "readwrite").objectStore("blobs");
  let isOver = false;
  const ask = () => {
    if (!isOver) blobs.count().onsuccess = ask;
  };
  ask();
  return () => (isOver = true);
}

test("offline, a save waits for a database that another tab keeps busy", async (t) => {
  const { client, silo, files, pass } = await openTab(t);
  await save(client, Photos("a"), photo);
  client.onConnection(() => undefined);
  await silo.welcome();
  silo.wires.at(-1)?.close();
  await settle();
  assert.equal(client.connection.status, "offline");

  const release = await occupyDatabase();
  t.after(release);
  void files.refresh();
  const first = save(client, Photos("b"), photo);
  await pass(15_000);
  assert.match(client.offline.status.storageError?.message ?? "", /does not answer/);
  const second = save(client, Photos("c"), photo);
  await pass(60_000);

  release();
  await Promise.all([first, second]);
  assert.equal(client.offline.status.pending, 3);
});

test("a save whose commit is slow is neither reported as failed nor sent directly as well", async (t) => {
  const { client, pass, requests } = await openTab(t);
  await save(client, Photos("a"), photo);

  let finishCommit = () => undefined as unknown;
  // eslint-disable-next-line @typescript-eslint/unbound-method -- it is called with its object
  const original = IDBDatabase.prototype.transaction;
  function slowly(this: IDBDatabase, names: string[], mode: IDBTransactionMode) {
    const transaction = original.call(this, names, mode);
    const delay = (handler: () => void) => (finishCommit = handler);
    return Object.defineProperty(transaction, "oncomplete", { get: () => null, set: delay });
  }
  t.mock.method(IDBDatabase.prototype, "transaction", slowly, { times: 1 });

  const saved = save(client, Photos("b"), photo);
  await pass(60_000);
  finishCommit();
  await saved;
  assert.deepEqual([requests, client.offline.status.pending], [[], 2]);
});

test("an upload that a slow database finds late replaces the silos' file", async (t) => {
  const { client, files, pass, watch } = await openTab(t);
  await save(client, Photos("a"), photo);
  const found = await files.find("photos/a");
  t.mock.method(files, "find", () => new Promise((resolve) => setTimeout(resolve, 3000, found)));

  const states = watch("a");
  await pass(1000);
  await settleAll();
  await pass(10_000);
  assert.deepEqual(states, ["ready", "waiting"]);
});

test("erase needs no navigator.storage", async () => {
  const files = new DeviceFiles("martinelli//ada", "ada", { bytes: 0, time: 0 });
  await files.save(Photos("a"), photo);
  files.close();
  await erase({ user: "ada" });
  assert.deepEqual(await indexedDB.databases(), []);
});
