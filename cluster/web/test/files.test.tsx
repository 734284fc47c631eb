import assert from "node:assert/strict";
import { test, type TestContext } from "node:test";

import { parseHTML } from "linkedom";
import type { ReactNode } from "react";
import { flushSync } from "react-dom";
import { createRoot } from "react-dom/client";

import { watchAddress } from "../src/files/address.js";
import { download, fileAddress, type Progress, remove, save, upload } from "../src/files/index.js";
import { useFile, useFileAddress, useFileUrl } from "../src/files/react.js";
import { type Client, createHttpClient, type MartinelliError } from "../src/index.js";
import { MartinelliProvider } from "../src/react.js";
import { by, file, string } from "../src/schema.js";
import { problem, scripted, settle, simulateTime } from "./scripted.js";

const { window, document } = parseHTML("<html><body></body></html>");
Object.assign(globalThis, { window });

const Photos = by(string, file("photos"));
const photo = new Blob(["bytes"], { type: "image/png" });
const stored = () => Response.json({ size: 5, type: "image/png", time: "2026-01-02T03:04:05Z", tag: "t1" }, { status: 201 });
const refused = (status: number, name: string, more?: object) =>
  Response.json(problem(name, "not-run", { status, ...more }), { status, headers: { "Content-Type": "application/problem+json" } });

/** Returns a fetch that gives these answers, and notes the requests. */
function answering(...answers: (Response | Error)[]) {
  const sent: string[] = [];
  const fetch = (url: string, { method = "", headers }: RequestInit) => {
    sent.push([method, url, ...[...new Headers(headers)].map((header) => header.join("="))].join(" "));
    const answer = answers.shift() ?? assert.fail("a request too many");
    return answer instanceof Error ? Promise.reject(answer) : Promise.resolve(answer);
  };
  return { sent, fetch };
}

test("files go to the routes of their keys, with the login and their conditions", async () => {
  const { sent, fetch } = answering(stored(), new Response(photo), new Response(null, { status: 204 }));
  const client = createHttpClient({ url: "http://127.0.0.1/api", token: () => "ada", fetch });
  const progress: Progress[] = [];
  const info = await upload(client, Photos("a/b?"), photo, { if: "none", onProgress: (p) => progress.push(p) });
  assert.deepEqual(info, { size: 5, type: "image/png", time: new Date("2026-01-02T03:04:05Z"), tag: "t1" });
  assert.deepEqual(progress, [{ sent: 5, total: 5 }]);
  assert.equal(await (await download(client, Photos(".."))).text(), "bytes");
  await remove(client, Photos("k"), { if: info.tag });
  assert.deepEqual(sent, [
    "PUT http://127.0.0.1/api/files/photos/a%2Fb%3F authorization=Bearer ada content-type=image/png if-none-match=*",
    "GET http://127.0.0.1/api/files/photos/-?key=.. authorization=Bearer ada",
    'DELETE http://127.0.0.1/api/files/photos/k authorization=Bearer ada if-match="t1"',
  ]);
});

test("the name of a download goes to the silo as text, whatever it contains", async () => {
  const { sent, fetch } = answering(Response.json({ path: "/files/photos/k?signed", expiresIn: 60 }));
  await fileAddress(createHttpClient({ url: "http://127.0.0.1/api", fetch }), Photos("k"), { name: 'ä"\r\n🍷'.slice(0, -1) });
  assert.deepEqual(sent, ["GET http://127.0.0.1/api/addresses/photos/k martinelli-file-name=%C3%A4%22%0D%0A%EF%BF%BD"]);
});

test("a failure says whether the file may be stored, and the next request goes to another silo", async () => {
  const { sent, fetch } = answering(refused(413, "FileQuota"), new Response("<html>"), new Error("lost"), new Response("<html>"));
  const client = createHttpClient({ url: ["http://127.0.0.1:1", "http://127.0.0.1:2"], fetch });
  await assert.rejects(upload(client, Photos("k"), photo), { code: "FileQuota", fate: "not-run" });
  await assert.rejects(upload(client, Photos("k"), photo), { code: "BadResponse", fate: "unknown" });
  await assert.rejects(upload(client, Photos("k"), photo), { code: "Disconnected", fate: "unknown" });
  await assert.rejects(remove(client, Photos("k")), { code: "BadResponse", fate: "unknown" });
  await assert.rejects(upload(client, Photos("k"), photo, { signal: AbortSignal.abort() }), { code: "Cancelled", fate: "not-run" });
  assert.deepEqual(
    sent.map((request) => /:(\d)\//.exec(request)?.[1]),
    ["1", "1", "2", "1"],
  );
});

const cut = (headers: Record<string, string>) => new Response("by", { headers });

test("a download starts again until it is whole, without the browser's cache", async (t) => {
  const pass = simulateTime(t);
  const compressed = { "Content-Encoding": "gzip", "Content-Length": "25" };
  const answers = answering(
    cut({ "Content-Length": "5" }),
    cut({ "Martinelli-File-Size": "5", ...compressed }),
    new Error("lost"),
    new Response("", { status: 502 }),
    new Response(photo, { headers: compressed }),
  );
  const caches: unknown[] = [];
  const fetch = (url: string, init: RequestInit) => {
    caches.push(init.cache);
    return answers.fetch(url, init);
  };
  const blob = download(createHttpClient({ url: "http://127.0.0.1/api", fetch }), Photos("k"));
  await pass(5000);
  assert.equal(await (await blob).text(), "bytes");
  assert.deepEqual(caches, [undefined, "reload", "reload", "reload", "reload"]);
});

test("a download that is always cut off fails after the client's timeout", async (t) => {
  const pass = simulateTime(t);
  const client = createHttpClient({
    url: "http://127.0.0.1/api",
    timeout: 2000,
    fetch: () => Promise.resolve(cut({ "Content-Length": "5" })),
  });
  await Promise.all([assert.rejects(download(client, Photos("k")), { code: "Disconnected", message: /2 of 5 bytes/ }), pass(5000)]);
});

test("an upload is repeated only while it has not run", async (t) => {
  const pass = simulateTime(t);
  const { sent, fetch } = answering(
    new Error("fetch failed", { cause: { code: "ECONNREFUSED" } }),
    new Response("the server is starting\n", { status: 503 }),
    refused(429, "OverQuota", { retry: true }),
    stored(),
    refused(503, "Unavailable", { retry: true }),
    new Response("", { status: 502 }),
  );
  const client = createHttpClient({ url: "http://127.0.0.1/api", fetch });
  await Promise.all([upload(client, Photos("k"), photo), pass(5000)]);
  await Promise.all([assert.rejects(upload(client, Photos("k"), photo), { code: "BadStatus", fate: "unknown" }), pass(5000)]);
  assert.equal(sent.length, 6);
});

test("uploads wait for their turn, and are not sent as the next user", async (t) => {
  const running: (() => void)[] = [];
  const { client } = scripted(t, { fetch: () => new Promise((resolve) => running.push(() => resolve(stored()))) });
  const cancel = new AbortController();
  const results = Array.from({ length: 9 }, (_, i) =>
    upload(client, Photos(`${i}`), photo, { signal: i === 6 ? cancel.signal : undefined }).then(
      () => "stored",
      (error: unknown) => (error as MartinelliError).code,
    ),
  );
  await settle();
  assert.equal(running.length, 6);
  cancel.abort();
  assert.equal(await results[6], "Cancelled");
  running.shift()?.();
  await results[0];
  await settle();
  assert.equal(running.length, 6);
  client.reconnect();
  for (const end of running.splice(0)) end();
  assert.deepEqual((await Promise.all(results)).slice(5), ["stored", "Cancelled", "stored", "SessionChanged"]);
  for (let i = 0; i < 7; i++) void upload(client, Photos("k"), photo);
  await settle();
  assert.equal(running.length, 6, "all places are free again");
});

test("the hook tries again, follows its version, and shows nothing of the last user", async (t) => {
  const { fetch } = answering(refused(503, "Unavailable", { retry: true }), new Response(photo), new Response(photo));
  const { client, pass } = scripted(t, { fetch });
  const revoked = t.mock.method(URL, "revokeObjectURL");
  function Picture({ version }: { version: number }) {
    const { url, error } = useFileUrl(Photos("k"), version);
    return url ?? error?.code ?? "loading";
  }
  const element = document.createElement("div");
  const root = createRoot(element);
  t.after(() => root.unmount());
  const shows = async (version: number) => {
    flushSync(() =>
      root.render(
        <MartinelliProvider client={client}>
          <Picture version={version} />
        </MartinelliProvider>,
      ),
    );
    for (let turn = 0; turn < 10; turn++) await settle();
    return element.textContent;
  };

  assert.equal(await shows(1), "Unavailable");
  await pass(250);
  const first = await shows(1);
  const second = await shows(2);
  assert.match(`${first} ${second}`, /^blob:\S+ blob:\S+$/);
  assert.notEqual(first, second);
  client.reconnect();
  assert.equal(await shows(2), "loading");
  assert.deepEqual(
    revoked.mock.calls.map((call) => call.arguments[0]),
    [first, second],
  );
});

test("without a socket, a waiting upload takes a renewed token, but not another user's", async () => {
  const jwt = (sub: string, iat: number) => `e30.${Buffer.from(JSON.stringify({ sub, iat })).toString("base64url")}.x`;
  for (const [first, next, want] of [
    [jwt("ada", 1), jwt("ada", 2), jwt("ada", 2)],
    [jwt("ada", 1), jwt("bob", 2), jwt("ada", 1)],
    ["ada", "bob", "ada"],
  ]) {
    const { sent, fetch } = answering(...Array.from({ length: 7 }, stored));
    let token = first;
    const client = createHttpClient({ url: "http://127.0.0.1/api", token: () => token, fetch });
    const uploads = Array.from({ length: 7 }, () => upload(client, Photos("k"), photo));
    token = next;
    await Promise.all(uploads);
    assert.equal(/Bearer (\S+)/.exec(sent[6] ?? "")?.[1], want);
  }
});

/** Renders a component, and returns a function that returns its text. */
function mount(t: TestContext, client: Client, component: ReactNode): () => Promise<string | null> {
  const element = document.createElement("div");
  const root = createRoot(element);
  t.after(() => root.unmount());
  flushSync(() => root.render(<MartinelliProvider client={client}>{component}</MartinelliProvider>));
  return async () => {
    for (let turn = 0; turn < 20; turn++) await settle();
    return element.textContent;
  };
}

const tagged = () => new Response(photo, { headers: { ETag: 'W/"t1-gzip"' } });
const signed = (signature: string) => Response.json({ path: `/files/photos/k?martinelli-signature=${signature}`, expiresIn: 600 });

test("useFile keeps looking for a file, and without the option offline, save uploads it", async (t) => {
  const notModified = new Response(null, { status: 304 });
  const { sent, fetch } = answering(new Error("lost"), refused(404, "NoFile"), stored(), tagged(), notModified);
  const { client, silo, pass } = scripted(t, { fetch });
  function Picture() {
    const { state, url = "" } = useFile(Photos("k"));
    return `${state} ${url.slice(0, 5)}`;
  }
  const text = mount(t, client, <Picture />);
  assert.equal(await text(), "offline ");
  await pass(500);
  assert.equal(await text(), "missing ");
  await save(client, Photos("k"), photo);
  assert.equal(await text(), "ready blob:");
  await silo.welcome();
  assert.equal(await text(), "ready blob:");
  assert.equal(sent.at(-1), 'GET http://127.0.0.1/api/files/photos/k if-none-match="t1"');
  client.reconnect();
  assert.equal(await text(), "loading ");
});

function Link() {
  const { url, error } = useFileAddress(Photos("k"));
  return url ?? error?.code ?? "loading";
}

test("an address that no element uses is renewed before it expires, and ends with the right to read", async (t) => {
  const { fetch } = answering(signed("a"), refused(404, "NoFile"), signed("b"), signed("c"), refused(403, "Denied"));
  const { client, pass } = scripted(t, { fetch });
  const base = "http://127.0.0.1/api/files/photos/k?martinelli-signature=";
  assert.deepEqual(await fileAddress(client, Photos("k")), { url: `${base}a`, expires: new Date(Date.now() + 600_000) });
  const text = mount(t, client, <Link />);
  assert.equal(await text(), "NoFile");
  await pass(500);
  assert.equal(await text(), `${base}b`);
  await pass(480_000);
  assert.equal(await text(), `${base}c`);
  await pass(480_000);
  assert.equal(await text(), "Denied");
});

for (const readyState of [0, 1]) {
  test(`a player that preloads nothing plays on with the next address, from the readyState ${readyState}`, async (t) => {
    const { client, pass } = scripted(t, answering(signed("a"), signed("b")));
    const play = t.mock.fn(() => Promise.resolve());
    const player = Object.assign(new EventTarget(), { src: "", preload: "none", paused: false, readyState, play });
    // The player's events stand for those that the document captures.
    const page = { querySelectorAll: () => [player], addEventListener: player.addEventListener.bind(player) };
    Object.assign(globalThis, { document: page });
    const ended = new AbortController();
    t.after(() => (ended.abort(), Reflect.deleteProperty(globalThis, "document")));
    void watchAddress(client, Photos("k"), ({ url = "" }) => (player.src = url), ended.signal);
    for (let turn = 0; turn < 20; turn++) await settle();
    await pass(600_000);
    player.dispatchEvent(new Event("waiting"));
    for (let turn = 0; turn < 20; turn++) await settle();
    assert.match(player.src, /=b$/);
    assert.equal(player.preload, "metadata");
    player.dispatchEvent(new Event("loadedmetadata"));
    assert.equal(play.mock.callCount(), 1);
  });
}

test("useFileAddress downloads the file from a silo of release 0.4", async (t) => {
  const { client } = scripted(t, answering(refused(404, "NotFound"), tagged()));
  assert.match((await mount(t, client, <Link />)()) ?? "", /^blob:/);
});
