// What only WebKit does to a page: its back/forward cache releases Web Locks, its storage process may end, a private window stores no
// Blob, and some builds lack navigator.storage.
import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { after, afterEach, before, test } from "node:test";

import type { Page } from "puppeteer-core";

import { download, upload } from "../../src/files/index.js";
import { by, file, string } from "../../src/schema.js";
import { Items, Likes } from "../app.js";
import { becomes, shows, World } from "../browser/world.js";
import { eventually } from "../cluster.js";
import { PlainWindow } from "./plain.js";

const Photos = by(string, file("photos"));
const storage = await mkdtemp(`${tmpdir()}/martinelli-files-`);
const world = new World();

before(() => world.start("-files", storage));
after(async () => {
  await world.stop();
  await rm(storage, { recursive: true });
});
afterEach(async () => {
  await world.closeTabs();
  world.mend();
  assert.deepEqual(world.errors.splice(0), []);
});

const textOf = async (key: string) => (await download(world.elsewhere("anybody"), Photos(key))).text();

/** Goes to another page. The result comes back, and checks that the browser has kept the page instead of loading it again. */
async function leave(tab: Page): Promise<() => Promise<void>> {
  const opened = await tab.evaluate(() => performance.timeOrigin);
  await tab.goto(`${world.origin}/api/elsewhere`);
  return async () => {
    await tab.goBack();
    assert.equal(await tab.evaluate(() => performance.timeOrigin), opened);
  };
}

async function openAlbum(user: string): Promise<Page> {
  const tab = await world.open(`/?user=${user}&album=${user}`);
  await tab.evaluate(() => app.client.offline.hold(app.web.Items(app.user)));
  await shows(tab, "online, 0 pending");
  return tab;
}

test("after Back, a page writes and watches again, also if another tab has taken the store", async () => {
  const silos = world.elsewhere("ada");
  const tab = await world.open("/?user=ada");
  await tab.evaluate(() => app.like());
  await shows(tab, "online, 0 pending, 1 likes, 0 items");
  const backAlone = await leave(tab);
  await backAlone();
  await tab.evaluate(() => app.like());
  await silos.variable(Items("ada")).add("tea");
  await shows(tab, "online, 0 pending, 2 likes, 1 items");

  const back = await leave(tab);
  const other = await world.open("/?user=ada");
  await other.evaluate(() => app.like());
  await back();
  await tab.evaluate(() => app.like());
  await shows(tab, "online, 0 pending, 4 likes, 1 items");

  await other.close();
  await tab.evaluate(() => app.like());
  await shows(tab, "online, 0 pending, 5 likes, 1 items");
  await eventually(async () => assert.equal(await silos.get(Likes("ada")), 5));
});

test("after Back, a page whose store was erased meanwhile is closed", async () => {
  const tab = await world.open("/?user=eve");
  await tab.evaluate(() => app.like());
  await shows(tab, "online, 0 pending, 1 likes, 0 items");

  const back = await leave(tab);
  const other = await world.open("/?user=eli");
  await other.evaluate(() => app.erase({ user: "eve" }));
  await back();
  await becomes(tab, () => app.client.offline.status.state, "closed");
  await becomes(other, async () => (await indexedDB.databases()).some(({ name }) => name?.includes("/eve")), false);

  // Its hooks throw instead of showing the erased data, and this page has no error boundary.
  await becomes(tab, () => document.body.innerText.includes("likes"), false);
  await world.closeTabs(); // The driver collects a page's errors when it closes.
  assert.notEqual(world.errors.length, 0);
  for (const error of world.errors.splice(0)) assert.match(String(error), /its database was erased/);
});

test("a write whose answer was lost with the page is not made again after Back", async () => {
  const host = await world.open("/?user=bob");
  await becomes(host, () => app.hasStore(), true);
  const tab = await world.open("/?user=bob");
  await tab.evaluate(() => app.like());
  await tab.evaluate(() => {
    app.deafen();
    void app.codeOf(app.like()).then((code) => (document.title = code));
  });
  await shows(host, "online, 0 pending, 2 likes, 0 items");

  const back = await leave(tab);
  await host.reload(); // The next host is one that the tab hears.
  await shows(host, "online, 0 pending, 2 likes, 0 items");
  await back();
  await becomes(tab, () => document.title, "Unknown");
  await tab.evaluate(() => app.like().then(() => app.client.offline.flush()));
  await shows(tab, "online, 0 pending, 3 likes, 0 items");
});

test("after Back, a page sends its waiting upload, and knows of those that another tab has sent", async () => {
  const tab = await openAlbum("cy");
  for (const key of ["c1", "c2"]) {
    world.cut(/^\/api\/files/);
    await tab.evaluate((key) => app.files.take("cy", key, new Blob([key])), key);
    await becomes(tab, () => app.client.offline.status.waits !== undefined, true);
    const back = await leave(tab);
    world.mend();
    if (key === "c2") await shows(await world.open("/?user=cy&album=cy"), "online, 0 pending, c1 ready, c2 ready");
    await back();
    await shows(tab, key === "c1" ? "online, 0 pending, c1 ready" : "online, 0 pending, c1 ready, c2 ready");
    assert.equal(await textOf(key), key);
  }
});

test("changes and uploads outlast the storage process, and none is reported as lost", async (t) => {
  const window = new PlainWindow(`${world.origin}/?user=di&album=di`);
  t.after(() => window.close());
  const tab = window as Pick<Page, "evaluate">;
  await becomes(tab, () => "app" in globalThis && navigator.serviceWorker.controller !== null, true);
  await tab.evaluate(() => app.client.offline.hold(app.web.Items("di"), app.web.Likes("di")));
  world.cut();
  await tab.evaluate(() => Promise.all([app.like(), app.files.take("di", "d1", new Blob(["before"]))]));

  window.killStorageProcess();
  await tab.evaluate(() => app.like());
  await becomes(tab, () => new Blob(["readable"]).text(), "readable"); // Blobs are in that process too.
  await tab.evaluate(() => app.files.take("di", "d2", new Blob(["after"])));
  await shows(tab, "offline, 6 pending, d1 waiting, d2 waiting");

  world.mend();
  await tab.evaluate(() => app.client.offline.flush()); // It would fail after a loss.
  // React's scheduler stops if its message was in that process. React then renders only with something urgent, such as a new status.
  await tab.evaluate(() => app.like().then(() => app.client.offline.flush()));
  await shows(tab, "online, 0 pending, d1 ready, d2 ready");
  await becomes(tab, () => app.client.offline.status.storageError?.message, undefined);
  assert.deepEqual([await textOf("d1"), await textOf("d2")], ["before", "after"]);
  await eventually(async () => assert.equal(await world.elsewhere("di").get(Likes("di")), 3));
});

test("a private window shows and saves photos online, and says that it cannot keep them", async () => {
  await world.restartBrowser({ isPrivate: true });
  const silos = world.elsewhere("flo");
  const tab = await openAlbum("flo");
  let text = "online, 0 pending";
  for (let round = 0; round < 8; round++) {
    const keys = ["a", "b", "c"].map((letter) => `f${round}${letter}`);
    for (const key of keys) await upload(silos, Photos(key), new Blob([key]));
    await silos.variable(Items("flo")).add(...keys);
    text += keys.map((key) => `, ${key} ready`).join("");
    await shows(tab, text);
  }
  await becomes(tab, () => app.client.offline.status.storageError?.message.includes("cannot store files (UnknownError"), true);

  await tab.evaluate(() => app.files.take("flo", "own", new Blob(["mine"])));
  assert.equal(await textOf("own"), "mine");
  world.cut();
  await becomes(tab, () => app.client.connection.status, "offline");
  assert.equal(await tab.evaluate(() => app.codeOf(app.files.take("flo", "later", new Blob(["mine"])))), "NoStorage");
  await tab.evaluate(() => app.erase({ user: "flo" }));
});

test("without navigator.storage, a page works offline, and can be erased", async () => {
  await world.restartBrowser({ lacksStorageApi: true });
  const tab = await world.open("/?user=gus");
  assert.equal(await tab.evaluate(() => "storage" in navigator), false);
  await shows(tab, "online, 0 pending, 0 likes, 0 items");
  world.cut();
  await tab.evaluate(() => app.like());
  await shows(tab, "offline, 1 pending, 1 likes, 0 items");

  await tab.evaluate(() => app.unmount());
  await tab.evaluate(() => app.erase({ user: "gus" }));
  assert.deepEqual(await tab.evaluate(() => indexedDB.databases()), []);
});
