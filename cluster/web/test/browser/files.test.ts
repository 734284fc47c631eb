import assert from "node:assert/strict";
import { mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { after, afterEach, before, test } from "node:test";

import type { Page } from "puppeteer-core";

import { download, remove, upload } from "../../src/files/index.js";
import { by, file, string } from "../../src/schema.js";
import { Banned, Items } from "../app.js";
import { eventually, startSilo } from "../cluster.js";
import { becomes, type Exchange, isChromium, shows, World } from "./world.js";

const Photos = by(string, file("photos"));
const storage = await mkdtemp(`${tmpdir()}/martinelli-files-`);
const world = new World();
const exchanges: Exchange[] = [];
/** The next upload is stored, and then the network fails before its answer. */
let losesAnswer = false;

before(() => world.start("-files", storage));
after(async () => {
  await world.stop();
  await rm(storage, { recursive: true });
});
afterEach(async () => {
  await world.closeTabs();
  await world.standIn();
  world.mend();
  exchanges.length = 0;
  assert.deepEqual(world.errors.splice(0), []);
});
world.onAnswer = (exchange) => {
  exchanges.push(exchange);
  if (exchange.method !== "PUT" || !losesAnswer) return;
  losesAnswer = false;
  world.cut();
  exchange.abort();
};

const uploads = () => exchanges.filter(({ method }) => method === "PUT").map(({ status }) => status);
const textOf = async (key: string) => (await download(world.elsewhere("anybody"), Photos(key))).text();

/** Opens a user's album, and waits until the page would load offline. */
async function open(user: string, more = ""): Promise<Page> {
  const tab = await world.open(`/?user=${user}&album=${user}${more}`);
  await becomes(tab, () => [app.client.offline.status.state, navigator.serviceWorker.controller !== null], ["online", true]);
  await tab.evaluate(() => app.client.offline.hold(app.web.Items(app.user)));
  return tab;
}

function untilExpired(address: string): Promise<void> {
  return eventually(async () => assert.equal((await fetch(address, { method: "HEAD" })).status, 403));
}

async function goOffline(tab: Page): Promise<void> {
  world.cut();
  await becomes(tab, () => [app.client.offline.status.state, app.client.connection.status], ["offline", "offline"]);
}

test("a photo that is taken offline survives a reload, and two tabs upload it once", async () => {
  const first = await open("ada");
  await goOffline(first);
  await first.evaluate(() => app.files.take("ada", "dog"));
  await shows(first, "offline, 2 pending, dog waiting");
  await first.reload();
  const second = await world.open("/?user=ada&album=ada");
  for (const tab of [first, second]) {
    await shows(tab, "offline, 2 pending, dog waiting");
    await becomes(tab, () => app.files.widths(), [40]);
  }
  const address = await second.evaluate(() => document.images[0]?.src);

  // The row arrives before its file.
  world.cut(/^\/api\/files\/photos\/dog/);
  await shows(second, "online, 1 pending, dog waiting");
  await becomes(second, () => app.client.offline.status.waits?.startsWith("The upload of photos/dog has failed"), true);
  assert.equal(await second.evaluate(() => app.codeOf(app.client.offline.flush({ timeout: 500 }))), "Timeout");
  world.mend();
  await second.evaluate(() => app.client.offline.flush());
  for (const tab of [first, second]) await shows(tab, "online, 0 pending, dog ready");
  assert.equal(await second.evaluate(() => document.images[0]?.src), address, "the image has not loaded again");
  assert.deepEqual(uploads(), [201]);

  const other = await world.open("/?user=bob&album=ada");
  await shows(other, "online, 0 pending, dog ready");
  await becomes(other, () => app.files.widths(), [40]);
  await other.evaluate(() => app.client.offline.hold(app.web.Items("ada")));
  world.cut();
  await other.reload();
  await shows(other, "offline, 0 pending, dog ready");
  await becomes(other, () => app.files.widths(), [40]);
});

test("an upload whose answer is lost is not stored again, and does not undo a later one", async () => {
  const silos = world.elsewhere("cy");
  await upload(silos, Photos("cat"), new Blob(["older"]));
  const tab = await open("cy");
  losesAnswer = true;
  await tab.evaluate(() => app.files.take("cy", "cat", new Blob(["newer"])));
  await eventually(() => assert.deepEqual(uploads(), [200]));
  await tab.reload();
  world.mend();
  await shows(tab, "online, 0 pending, cat ready");
  assert.deepEqual([uploads(), await textOf("cat")], [[200], "newer"]);

  losesAnswer = true;
  await tab.evaluate(() => app.files.take("cy", "cat", new Blob(["mine"])));
  await eventually(() => assert.deepEqual(uploads(), [200, 200]));
  await upload(silos, Photos("cat"), new Blob(["the latest"]));
  world.mend();
  await shows(tab, "online, 0 pending, cat refused, FileChanged 4 bytes");
  assert.equal(await textOf("cat"), "the latest");
  await tab.click("[value=Retry]");
  await shows(tab, "online, 0 pending, cat ready");
  assert.equal(await textOf("cat"), "mine");
});

test("a refused upload keeps its bytes until it is retried or dismissed, and holds up no other", async () => {
  const banned = world.elsewhere("di").variable(Banned);
  const tab = await open("di");
  await tab.evaluate(async () => {
    await app.files.take("di", "huge", new Blob([new Uint8Array(50_000_000)]));
    await app.files.take("di", "small");
  });
  await shows(tab, "online, 0 pending, huge refused, small ready, TooLarge 50000000 bytes");
  await tab.click("[value=Dismiss]");
  await shows(tab, "online, 0 pending, huge missing, small ready");

  await banned.add("di");
  await tab.evaluate(() => app.files.take("di", "huge", new Blob(["<script>"], { type: "text/html" })));
  await shows(tab, "online, 0 pending, huge refused, small ready, Denied 8 bytes");
  assert.equal(
    await tab.evaluate(async () => (await (await fetch(document.images[0]?.src ?? "")).blob()).type),
    "application/octet-stream",
  );
  await tab.reload();
  await shows(tab, "online, 0 pending, huge refused, small refused, Denied 8 bytes");
  await goOffline(tab);
  await tab.reload();
  await shows(tab, "offline, 0 pending, huge refused, small offline, Denied 8 bytes"); // The copy has gone with the right to read.
  await banned.remove("di");
  await tab.click("[value=Retry]");
  world.mend();
  await shows(tab, "online, 0 pending, huge ready, small ready");
});

test("copies stay within their limit, and waiting uploads are never evicted", async () => {
  const silos = world.elsewhere("ed");
  const tab = await open("ed", `&maxFiles=${2 * (64 << 10)}`);
  let text = "online, 0 pending";
  for (const key of ["e1", "e2", "e3"]) {
    await silos.variable(Items("ed")).add(key);
    await shows(tab, `${text}, ${key} missing`);
    await upload(silos, Photos(key), new Blob([key]));
    await shows(tab, (text += `, ${key} ready`));
  }
  await goOffline(tab);
  await tab.evaluate(() => app.files.take("ed", "e4", new Blob([new Uint8Array(500_000)])));
  await tab.reload();
  await shows(tab, "offline, 2 pending, e1 offline, e2 ready, e3 ready, e4 waiting");

  await tab.evaluate(() => app.codeOf(app.files.remove(app.client, app.files.Photos("e4"), { signal: AbortSignal.abort() })));
  await remove(silos, Photos("e2"));
  world.mend();
  await shows(tab, "online, 0 pending, e1 ready, e2 missing, e3 ready, e4 missing");
  assert.deepEqual(uploads(), []);
});

test(
  "a full device gives up its copies for an upload, and then refuses to save",
  { skip: !isChromium && "Only Chromium lets a test set the quota" },
  async () => {
    const tab = await open("flo");
    const fill = (key: string, size: number) => {
      const chunks = Array.from({ length: size / 50_000 }, () => crypto.getRandomValues(new Uint8Array(50_000)));
      return app.codeOf(app.files.save(app.client, app.files.Photos(key), new Blob(chunks)));
    };
    const session = await tab.createCDPSession();
    const origin = new URL(tab.url()).origin;
    await tab.evaluate(fill, "f1", 1_000_000);
    await tab.evaluate(() => app.client.offline.flush());
    await goOffline(tab);
    await tab.reload(); // Space is free only when no page has a Blob of it.
    await becomes(tab, () => app.client.connection.status, "offline");
    const { usage } = await session.send("Storage.getUsageAndQuota", { origin });
    await session.send("Storage.overrideQuotaForOrigin", { origin, quotaSize: usage + 500_000 });
    try {
      // The browser looks at its quota only now and then.
      await becomes(tab, () => app.files.hasRoomFor(900_000), false);
      assert.equal(await tab.evaluate(fill, "f2", 900_000), "undefined");
      assert.equal(await tab.evaluate(fill, "f3", 5_000_000), "NoStorage");
      await shows(tab, "offline, 1 pending");
    } finally {
      await session.send("Storage.overrideQuotaForOrigin", { origin });
    }
  },
);

test("a waiting upload does not overwrite a later direct one", async () => {
  const tab = await open("fay");
  await tab.evaluate(() => app.files.take("fay", "y1"));
  await shows(tab, "online, 0 pending, y1 ready");
  const stored = await tab.evaluate(async () => {
    const { client, files } = app;
    const ref = files.Photos("y2");
    app.login.token = "hal"; // The saved file waits, because the silos refuse it under this login.
    await files.save(client, ref, new Blob(["earlier"]));
    while (!client.offline.status.waits) await new Promise((resolve) => setTimeout(resolve, 10));
    app.login.token = "fay";
    await files.upload(client, ref, new Blob(["later"]));
    client.reconnect();
    await client.offline.flush();
    return (await files.download(client, ref)).text();
  });
  assert.equal(stored, "later");
});

test("a user's files are not sent or shown under another login, and a sign-out erases them", async () => {
  const tab = await open("gus");
  await tab.evaluate(() => app.files.take("gus", "g1"));
  await shows(tab, "online, 0 pending, g1 ready");
  // The token changes before the page notices it.
  await tab.evaluate(() => {
    app.login.token = "hal";
    return app.files.take("gus", "g2");
  });
  await becomes(tab, () => app.client.offline.status.waits?.includes("401"), true);
  await tab.evaluate(() => app.client.reconnect());
  await shows(tab, "online, 1 pending");
  assert.deepEqual(uploads(), [201]);
  await tab.evaluate(() => {
    app.login.token = "gus";
    app.client.reconnect();
  });
  await shows(tab, "online, 0 pending, g1 ready, g2 ready");

  await goOffline(tab);
  await tab.evaluate(() => app.files.take("gus", "g3"));
  const left = await tab.evaluate(async () => {
    await app.erase({ user: "gus" });
    const code = await app.codeOf(app.files.take("gus", "g4"));
    return [code, ...(await indexedDB.databases()).filter(({ name }) => name?.includes("gus"))];
  });
  assert.deepEqual(left, ["Closed"]);
  await becomes(tab, () => app.files.widths(), []);
});

test("uploads that go with a deleted database are reported, and later ones work", async () => {
  const tab = await open("ivy");
  await goOffline(tab);
  await tab.evaluate(() => app.files.take("ivy", "i1"));
  await tab.evaluate(() => new Promise((deleted) => (indexedDB.deleteDatabase("martinelli//ivy files").onsuccess = deleted)));
  await becomes(tab, () => app.client.offline.status.storageError?.data, { changes: 1 });
  await tab.evaluate(() => app.files.take("ivy", "i2"));
  world.mend();
  await shows(tab, "online, 0 pending, i1 missing, i2 ready");
});

test("another cluster at the old address gets no waiting upload", async () => {
  const tab = await open("jo");
  await goOffline(tab);
  await tab.evaluate(() => app.files.save(app.client, app.files.Photos("j1"), new Blob(["old"])));
  await world.standIn(await startSilo("-files", await mkdtemp(`${storage}/other-`)));
  world.mend();
  await becomes(tab, () => [app.client.offline.status.error?.code, app.client.connection.status], ["OtherCluster", "online"]);
  await tab.evaluate(() => app.client.offline.startOver());
  await shows(tab, "online, 0 pending, StartedOver 3 bytes");
  assert.deepEqual(uploads(), []);
});

test(
  "a video seeks before it has loaded, and plays on when its address expires",
  { skip: !isChromium && "The video is made for Chromium" },
  async () => {
    const maker = await open("kim");
    await maker.evaluate(async () => {
      await app.files.save(app.client, app.files.Scans("film,1"), await app.files.webm(240));
      await app.client.offline.flush();
    });
    assert.deepEqual(uploads(), [204, 201]);
    await maker.close();

    const tab = await world.open("/?user=lee&film=film,1");
    await becomes(tab, () => app.files.video().duration, 240);
    await tab.evaluate(() => (app.files.video().currentTime = 60));
    await becomes(tab, () => [app.files.video().currentTime, app.files.video().seeking, app.files.video().readyState > 1], [
      60,
      false,
      true,
    ]);
    const loaded = await tab.evaluate(() => {
      const { buffered } = app.files.video();
      return Array.from({ length: buffered.length }, (_, i) => buffered.end(i) - buffered.start(i)).reduce((sum, seconds) => sum + seconds);
    });
    assert.ok(loaded < 200, `${loaded} seconds have loaded`);
    assert.ok(exchanges.some(({ url, status }) => url.includes("martinelli-signature") && status === 206));

    const address = await tab.evaluate(async () => {
      const video = app.files.video();
      video.playbackRate = 2;
      await video.play();
      // A new address begins at zero, so positions count only while the video plays.
      video.ontimeupdate = () => video.readyState > 2 && video.currentTime < 60 && (document.title = "it went back");
      return video.src;
    });
    await untilExpired(address);
    assert.equal(await tab.evaluate(() => app.files.video().paused), false);
    // A running download outlasts its address. Without it, the browser must ask for another range.
    for (const exchange of exchanges) exchange.abort();
    await eventually(async () => assert.notEqual(await tab.evaluate(() => app.files.video().src), address));
    await becomes(tab, () => app.files.video().readyState > 2 && !app.files.video().paused, true);
    const position = await tab.evaluate(() => app.files.video().currentTime);
    await eventually(async () => assert.ok((await tab.evaluate(() => app.files.video().currentTime)) > position + 2));
    assert.deepEqual(await tab.evaluate(() => [app.files.video().playbackRate, document.title === "it went back"]), [2, false]);

    // A viewer pauses for long, and then goes back to a part that has never loaded.
    await untilExpired(await tab.evaluate(() => (app.files.video().pause(), app.files.video().src)));
    await tab.evaluate(() => (app.files.video().currentTime = 40));
    await becomes(tab, () => app.files.video().readyState > 1 && [app.files.video().currentTime, app.files.video().seeking], [40, false]);
    assert.deepEqual(await tab.evaluate(() => [app.files.video().paused, app.files.video().error]), [true, null]);
  },
);
