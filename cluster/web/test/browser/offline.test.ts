import assert from "node:assert/strict";
import { cp, mkdtemp, rm } from "node:fs/promises";
import { tmpdir } from "node:os";
import { after, afterEach, before, test } from "node:test";

import type { Page } from "puppeteer-core";
import { Doc } from "yjs";

import { YjsProvider } from "../../src/yjs/index.js";
import { Awareness, Banned, Cards, Columns, Drafts, Items, Likes, Notes, Prices, Texts, Title } from "../app.js";
import { eventually, startSilo } from "../cluster.js";
import { neverWentBack, paintsBeforeTheNode, threeTabs } from "./bars.js";
import { becomes, isChromium, shows, World } from "./world.js";

const world = new World();
before(() => world.start());
after(() => world.stop());
afterEach(async () => {
  await world.closeTabs();
  await world.standIn();
  world.mend();
  assert.deepEqual(world.errors.splice(0), []);
});

test("the page paints before its node, and never shows the node's older copy", async () => {
  await paintsBeforeTheNode(world);
  await world.elsewhere("ann").variable(Likes("ann")).add(3);
  world.cut(/^\/edge/);
  const release = world.delayNode();
  const tab = await world.open("/?user=ann&next");
  await shows(tab, "loading, 0 pending, 10 likes, 0 items");
  release();
  await tab.evaluate(() => app.like());
  await shows(tab, "offline, 1 pending, 11 likes, 0 items");
  assert.equal(await tab.evaluate(() => app.client.get(app.web.Likes("ann"))), 11);
  await world.elsewhere("ann").variable(Likes("ann")).add(1);
  world.cut(/^\/api/);
  await shows(tab, "online, 0 pending, 12 likes, 0 items");
  await neverWentBack(tab, 12);
});

test("a query waits for a copy of its source, includes waiting changes, and ends with the right to read", async () => {
  const silos = world.elsewhere("quin");
  await silos.variable(Notes("quin")).add("tea", "milk");
  world.cut(/^\/edge/);
  const tab = await world.open("/?user=quin");
  await becomes(tab, () => app.client.offline.status.state, "offline");
  const code = await tab.evaluate(() => {
    const page = app.from(app.web.Notes("quin")).where({ field: "", words: "t" }).page();
    const show = (text: string) => (document.title = text);
    app.client.watch(
      page,
      ({ items }) => show(items.join()),
      (error) => show(error.code),
    );
    return app.codeOf(app.client.get(page));
  });
  assert.equal(code, "NotHeld");
  world.mend();
  await becomes(tab, () => document.title, "tea");

  world.cut();
  await becomes(tab, () => app.client.offline.status.state, "offline");
  const page = await tab.evaluate(async () => {
    await app.client.variable(app.web.Notes("quin")).add("tofu");
    return app.client.get(app.from(app.web.Notes("quin")).orderBy("", "desc").page({ limit: 1 }));
  });
  assert.deepEqual([page.items, page.total], [["tofu"], 3]);
  await becomes(tab, () => document.title, "tea,tofu");

  world.mend();
  await tab.evaluate(() => app.client.offline.flush());
  await silos.variable(Banned).add("quin");
  world.cut(); // The silos ask the rules again for the next connection.
  world.mend();
  await becomes(tab, () => document.title, "Denied");
});

test("a removal of what only the socket has shown is made, or fails", async () => {
  const first = await world.open("/?user=jo");
  await first.evaluate(() => app.client.offline.hold(app.web.Items("jo")));
  await first.close();
  await world.elsewhere("jo").variable(Items("jo")).add("tea");
  for (const hasSilo of [false, true]) {
    if (hasSilo) world.mend();
    else world.cut(/^\/edge/);
    const release = world.delayNode();
    const tab = await world.open("/?user=jo&next");
    await shows(tab, "loading, 0 pending, 0 likes, 1 items");
    const codes = tab.evaluate(() => {
      const { add, remove } = app.client.variable(app.web.Items("jo"));
      return Promise.all([remove("tea"), add("milk")].map(app.codeOf));
    });
    await becomes(tab, () => app.client.offline.status.unsaved, 2);
    release();
    assert.deepEqual(await codes, [hasSilo ? "undefined" : "NotHeld", "undefined"]);
    if (!hasSilo) await tab.close();
  }
  await eventually(async () => assert.deepEqual(await world.elsewhere("jo").get(Items("jo")), ["milk"]));
});

test("without a silo, a removal of what the copy lacks fails, and a write with a key overtakes none", async () => {
  const tab = await world.open("/?user=kim");
  const silos = world.elsewhere("kim");
  await tab.evaluate(async () => {
    await app.client.offline.hold(app.web.Notes("kim"), app.web.Prices("kim"));
    await app.client.variable(app.web.Notes("kim")).add("old");
    await app.client.offline.flush();
  });
  world.cut(/^\/edge/);
  await silos.variable(Notes("kim")).add("unseen");
  await silos.variable(Prices("kim")).set("unseen", 1n);
  const codes = await tab.evaluate(() => {
    const { client, web, codeOf } = app;
    const { add, remove } = client.variable(web.Notes("kim"));
    const refused = [
      remove("old", "unseen"),
      client.variable(web.Prices("kim")).remove("unseen"),
      client.offline.group((group) => {
        group.variable(web.Notes("kim")).add("half");
        group.variable(web.Notes("kim")).remove("unseen");
      }),
    ];
    return Promise.all([...refused, Promise.all([remove("old"), add("new"), remove("new")]).then(() => "made")].map(codeOf));
  });
  assert.deepEqual(codes, ["NotHeld", "NotHeld", "NotHeld", "made"]);

  const fate = await tab.evaluate(async () => {
    const keyed = (timeout?: number) => app.client.variable(app.web.Title("kim"), { idempotencyKey: "k", timeout }).set("second");
    await app.client.variable(app.web.Title("kim")).set("first");
    app.writes.push(keyed());
    return keyed(200).catch((error: unknown) => (error as { fate: string }).fate);
  });
  assert.equal(fate, "unknown");
  world.mend();
  await tab.evaluate(() => Promise.all([...app.writes, app.client.offline.flush()]));
  await becomes(tab, () => app.client.offline.status.state, "online");
  await tab.evaluate(() => app.client.variable(app.web.Notes("kim")).remove("unseen", "never there"));
  await eventually(async () => assert.deepEqual([await silos.get(Notes("kim")), await silos.get(Title("kim"))], [[], "second"]));
});

test("three tabs write offline, the one with the store is killed, and each change arrives once", async () => {
  const { made, arrived } = await threeTabs(world, 10);
  assert.equal(arrived, made);
});

test("variables of each type, views, pending changes and refusals", async () => {
  const tab = await world.open("/?user=cy");
  await becomes(tab, () => app.client.offline.status.state, "online");
  const online = await tab.evaluate(async () => {
    const { client, web, codeOf } = app;
    await client.offline.hold(web.Cards, web.Tags, web.Notes("cy"), web.Title("cy"), web.Motto("cy"), web.Prices("cy"), web.Lit("cy"));
    await client.variable(web.Seats("cy")).add(3);
    await client.variable(web.Seats("cy")).take(2);
    await client.get(web.Baskets); // Only silos show it.
    client.watch(web.Baskets, () => undefined);
    await client.variable(web.Baskets).change({ update: [{ key: "tea", value: { increment: 2 } }] });
    client.watch(web.Open, (cards) => (document.title = cards.map(({ title }) => title).join()));
    return Promise.all([client.get(web.Seats("cy")), client.variable(web.Seats("cy")).take(2), client.get(web.Notes("ann"))].map(codeOf));
  });
  assert.deepEqual(online, ["1", "NoRights", "Denied"]);
  await becomes(tab, () => app.client.peek(app.web.Baskets)?.get("tea"), 2);

  world.cut();
  await becomes(tab, () => app.client.offline.status.error?.code, "Offline");
  const offline = await tab.evaluate(async () => {
    const { client, web, codeOf } = app;
    await client.variable(web.Cards).add({ owner: "cy", title: "dig", open: true }, { owner: "cy", title: "sow", open: false });
    await client.variable(web.Tags).add("new");
    await client.variable(web.Title("cy")).set("Gärten");
    await client.variable(web.Motto("cy")).set("slowly");
    await client.variable(web.Prices("cy")).set("land", 2n ** 62n);
    await client.variable(web.Lit("cy")).set(true);
    await client.variable(web.Notes("cy")).add("forbidden");
    await client.variable(web.Notes("cy")).add("kept");
    const values = [web.Tags, web.Title("cy"), web.Motto("cy"), web.Lit("cy"), web.Items("never read")].map((ref) =>
      client.get<unknown>(ref),
    );
    const price = client.get(web.Prices("cy")).then((prices) => prices.get("land"));
    const pending = client.get(app.Pending).then((all) => all.find((changes) => changes.concerns(web.Notes("cy")))?.count);
    return Promise.all([...values, price, pending, client.variable(web.Seats("cy")).take(1)].map(codeOf));
  });
  assert.deepEqual(offline, ["new", "Gärten", "slowly", "true", "NotHeld", String(2n ** 62n), "2", "Offline"]);
  await becomes(tab, () => document.title, "dig");

  await tab.evaluate(() => void app.client.watch(app.Refusals, () => undefined));
  await tab.evaluate(() => void app.client.watch(app.web.Items("never read"), () => undefined));
  world.mend();
  const refusals = () => app.client.peek(app.Refusals)?.map((refusal) => [refusal.error.code, refusal.wrote(app.web.Notes("cy"))]);
  await becomes(tab, refusals, [["Denied", ["forbidden"]]]);
  await becomes(tab, () => app.client.peek(app.web.Items("never read")), []);
  await eventually(async () => assert.deepEqual(await world.elsewhere("cy").get(Notes("cy")), ["kept"]));
  const refusedAgain = await tab.evaluate(async () => {
    const first = await app.client.get(app.Refusals);
    await app.client.offline.redo(...first);
    await app.client.offline.flush();
    await app.client.offline.dismiss(...first); // It is gone, and its successor stays.
    return app.client.offline.status.refused;
  });
  assert.equal(refusedAgain, 1);
  await tab.evaluate(async () => app.client.offline.dismiss(...(await app.client.get(app.Refusals))));
  await becomes(tab, refusals, []);
});

test("groups of changes, new keys and prefixes", async () => {
  const tab = await world.open("/?user=hal");
  await tab.evaluate(async () => {
    await app.client.offline.hold(app.keysOf(app.web.Title, "hal/"));
    app.client.watch(app.keysOf(app.web.Title, "hal/"), (keys) => (document.title = keys.join()));
  });
  await shows(tab, "online, 0 pending, 0 likes, 0 items");
  world.cut();
  const notes = await tab.evaluate(async () => {
    const { client, web } = app;
    await client.offline.create(web.Notes("hal"));
    for (const note of ["fine", "forbidden"]) {
      await client.offline.group((group) => {
        group.variable(web.Likes("hal")).add(1);
        group.variable(web.Title(`hal/${note}`)).set(note);
        group.variable(web.Notes("hal")).add(note);
      });
    }
    return client.get(web.Notes("hal"));
  });
  assert.deepEqual(notes, ["fine", "forbidden"]);
  await shows(tab, "offline, 6 pending, 2 likes, 0 items");
  await becomes(tab, () => document.title, "hal/fine,hal/forbidden");
  world.mend();
  await shows(tab, "online, 0 pending, 1 likes, 0 items");
  await becomes(tab, () => document.title, "hal/fine");
  const groups = await tab.evaluate(async () => (await app.client.get(app.Refusals)).map(({ group }) => group));
  assert(groups[0]);
  assert.deepEqual(groups, Array(3).fill(groups[0]));
});

test("the store goes to the newest build, and comes back when that closes", async () => {
  const old = await world.open("/?user=dee");
  await shows(old, "online, 0 pending, 0 likes, 0 items");
  const next = await world.open("/?user=dee&next");
  await Promise.all([old, next].map((tab) => tab.evaluate(() => app.like())));
  assert(await next.evaluate(() => app.hasStore()));
  await old.evaluate(() => app.like());
  await shows(next, "online, 0 pending, 3 likes, 0 items");
  await next.close();
  await old.evaluate(() => app.like());
  await shows(old, "online, 0 pending, 4 likes, 0 items");
});

test("a frozen tab gives the store up", { skip: !isChromium && "Only Chromium freezes tabs" }, async () => {
  const frozen = await world.open("/?user=ida");
  await shows(frozen, "online, 0 pending, 0 likes, 0 items");
  const other = await world.open("/?user=ida");
  const tools = await frozen.createCDPSession();
  await tools.send("Page.setWebLifecycleState", { state: "frozen" });
  await becomes(other, () => app.hasStore(), true);
  await other.evaluate(() => app.like());
  await tools.send("Page.setWebLifecycleState", { state: "active" });
  await other.close();
  await frozen.evaluate(() => app.like());
  await shows(frozen, "online, 0 pending, 2 likes, 0 items");
});

test("a store sends nothing under another user's login, and can be erased", async () => {
  const eve = await world.open("/?user=eve&login=fay");
  await eve.evaluate(() => app.client.variable(app.web.Items("fay")).add("of eve"));
  await becomes(eve, () => [app.client.offline.status.error?.code, app.client.offline.status.pending], ["OtherUser", 1]);
  await shows(eve, "offline, 1 pending, undefined likes, undefined items");
  const fay = await world.open("/?user=fay");
  await shows(fay, "online, 0 pending, 0 likes, 0 items");
  assert.deepEqual(await world.elsewhere("fay").get(Items("fay")), []);

  const traces = async () => {
    const names = (await indexedDB.databases()).map(({ name }) => String(name));
    for await (const [name] of (await navigator.storage.getDirectory()) as unknown as AsyncIterable<[string]>) names.push(name);
    return ["eve", "fay"].map((user) => names.filter((name) => name.endsWith(user)).length);
  };
  await becomes(fay, traces, [2, 2]);
  await eve.evaluate(() => app.unmount());
  await fay.evaluate(() => app.erase({ user: "eve" }));
  assert.deepEqual(await fay.evaluate(traces), [0, 2]);
  assert.equal(await eve.evaluate(() => app.codeOf(app.like())), "Closed");
});

test("a page whose node cannot be fetched works online, until the node comes", async () => {
  world.cut(/\.wasm/);
  const tab = await world.open("/?user=gil&next");
  await tab.evaluate(() => app.like());
  await shows(tab, "unavailable, 0 pending, 1 likes, 0 items");
  world.mend();
  await shows(tab, "online, 0 pending, 1 likes, 0 items");
  await neverWentBack(tab, 1);
});

test("tabs hand back what a restore has lost, and do not mix two clusters", async (t) => {
  const dir = await mkdtemp(`${tmpdir()}/martinelli-`);
  t.after(() => world.standIn().then(() => rm(dir, { recursive: true })));
  const serveFrom = async (name: string) => world.standIn(await startSilo("-data", `${dir}/${name}`));
  await serveFrom("first");
  await world.standIn();
  await cp(`${dir}/first`, `${dir}/copy`, { recursive: true });
  await serveFrom("first");
  const [one, other] = [await world.open("/?user=lee"), await world.open("/?user=lee")];
  const bothShow = (text: string) => Promise.all([one, other].map((tab) => shows(tab, text)));
  for (const tab of [one, other]) await tab.evaluate(() => app.like().then(() => app.client.offline.flush()));
  await world.elsewhere("lee").variable(Items("lee")).add("lost");
  await bothShow("online, 0 pending, 2 likes, 1 items");

  await serveFrom("copy");
  await becomes(other, () => app.client.offline.status.error?.code, "WentBack");
  await other.evaluate(() => app.like());
  await bothShow("offline, 1 pending, 3 likes, 1 items");
  await Promise.all([one, other].map((tab) => tab.evaluate(() => app.client.offline.handBack())));
  await bothShow("online, 0 pending, 3 likes, 0 items");
  await eventually(async () => assert.equal(await world.elsewhere("lee").get(Likes("lee")), 3));

  await world.standIn();
  await becomes(other, () => app.client.offline.status.error?.code, "OtherCluster");
  await other.evaluate(() => app.like());
  await bothShow("offline, 1 pending, 4 likes, 0 items");
  await Promise.all([one, other].map((tab) => tab.evaluate(() => app.client.offline.startOver())));
  await bothShow("online, 0 pending, 0 likes, 0 items");
  await Promise.all([one, other].map((tab) => tab.evaluate(async () => app.client.offline.redo(...(await app.client.get(app.Refusals))))));
  await bothShow("online, 0 pending, 1 likes, 0 items");
});

test("a full store refuses a write, takes it back, and has room again when the silos have the rest", async () => {
  const tab = await world.open("/?user=max&maxPending=5000");
  await shows(tab, "online, 0 pending, 0 likes, 0 items");
  world.cut();
  const add = (letter: string) =>
    tab.evaluate((item) => app.codeOf(app.client.variable(app.web.Items("max")).add(item)), letter.repeat(2000));
  assert.deepEqual([await add("a"), await add("b"), await add("c")], ["undefined", "undefined", "Full"]);
  await shows(tab, "offline, 2 pending, 0 likes, 2 items");
  world.mend();
  await tab.evaluate(() => app.client.offline.flush());
  await add("c");
  await shows(tab, "online, 0 pending, 0 likes, 3 items");
});

async function openEditor(query: string, key: string): Promise<Page> {
  const tab = await world.open(`/?${query}`);
  await tab.evaluate((key) => app.edit(key), key);
  return tab;
}

async function type(tab: Page, at: number, keys: string): Promise<void> {
  await tab.bringToFront();
  await tab.evaluate((anchor) => {
    editor.view.focus();
    editor.view.dispatch({ selection: { anchor } });
  }, at);
  await tab.keyboard.type(keys);
}

const edits = (tab: Page, text: string) => becomes(tab, () => editor.view.state.doc.toString(), text);

test("tabs type in one text: before the node runs, offline, after its tab has crashed, and with a refusal", async () => {
  const silos = world.elsewhere("eve");
  await silos.variable(Texts("note")).set("wine");
  const release = world.delayNode();
  const first = await openEditor("user=tess&next", "note");
  await type(first, 0, "red ");
  release();
  await eventually(async () => assert.equal(await silos.get(Texts("note")), "red wine"));
  const second = await openEditor("user=tess&next", "note");
  await becomes(second, () => document.querySelector(".cm-peerCaret")?.getAttribute("data-label"), "tess");
  await becomes(second, async () => (await navigator.locks.query()).pending?.some(({ name }) => name?.includes(" office ")), true);

  world.cut();
  await silos.variable(Texts("note")).splice(0, 0, "🍷 ");
  await type(first, 8, " and");
  await edits(second, "red wine and");
  await world.kill(first);
  await type(second, 12, " tea!?");
  await second.evaluate(() => editor.text.flush());
  await edits(second, "red wine and tea!?");
  world.mend();
  await edits(second, "🍷 red wine and tea");
  await becomes(second, async () => (await app.client.get(app.Refusals)).map((r) => r.wrote(app.web.Texts("note"))).join(""), "!?");
  await second.keyboard.down("Control");
  for (let n = 0; n < 6; n++) await second.keyboard.press("z");
  await eventually(async () => assert.equal(await silos.get(Texts("note")), "🍷 red wine and"));
});

test("a card goes from one list to another, or stays", async () => {
  const silos = world.elsewhere("eve");
  await silos.variable(Columns("board/todo")).append("a", "b", "c");
  const tab = await openEditor("user=uma", "board");
  const columns = () => `${editor.todo.value.join()} | ${editor.done.value.join()}`;
  await becomes(tab, columns, "a,b,c | ");
  await tab.evaluate(() => app.client.offline.hold(app.web.Columns("board/todo"), app.web.Columns("board/done")));
  world.cut();
  await tab.evaluate(async () => {
    editor.todo.move(2, 0);
    for (const card of ["a", "b!"]) {
      await editor.together(app.client.offline, (group) => {
        editor.todo.remove(1);
        editor.done.append(card);
        group.variable(app.web.Likes("uma")).add(1);
      });
    }
  });
  await becomes(tab, columns, "c | a,b!");
  world.mend();
  await becomes(tab, columns, "c,b | a");
  await eventually(async () => assert.deepEqual([await silos.get(Columns("board/todo")), await silos.get(Likes("uma"))], [["c", "b"], 1]));
});

/** Deletes a user's database as a browser does that is short of space, or as a script of the page does. */
async function deleteDatabase(tab: Page, user: string, by: "browser" | "script"): Promise<void> {
  if (by === "browser" && isChromium) {
    const origin = new URL(tab.url()).origin;
    await (await tab.createCDPSession()).send("Storage.clearDataForOrigin", { origin, storageTypes: "indexeddb,file_systems" });
    return;
  }
  await tab.evaluate((name) => new Promise((deleted) => (indexedDB.deleteDatabase(name).onsuccess = deleted)), `martinelli//${user}`);
}

test("tabs go on when their database is deleted, and lose no change", async () => {
  const silos = world.elsewhere("zoe");
  await silos.variable(Notes("zoe")).add("held");
  const [one, other] = [await world.open("/?user=zoe&aged"), await openEditor("user=zoe", "zoe")];
  const bothShow = (text: string) =>
    Promise.all([one, other].map((tab) => becomes(tab, () => document.getElementById("root")?.textContent, text)));
  await other.evaluate(() => app.client.offline.hold(app.web.Notes("zoe")));
  await type(other, 0, "a");
  await one.evaluate(() => app.like());
  await bothShow("online, 0 pending, 1 likes, 0 items");
  await deleteDatabase(one, "zoe", "browser");
  await Promise.all([one, other].map((tab) => tab.evaluate(() => app.like())));
  await type(other, 1, "b");
  await other.evaluate(() => editor.text.flush().then(() => app.client.offline.flush()));
  await bothShow("online, 0 pending, 3 likes, 0 items");
  await becomes(one, () => app.hasStored("held"), true);

  world.cut(/^\/(edge|api)/);
  await one.evaluate(() => app.like());
  await type(other, 2, "c");
  await bothShow("offline, 2 pending, 4 likes, 0 items");
  await deleteDatabase(one, "zoe", "script");
  await becomes(other, () => app.client.offline.status.storageError?.code, "Cleared");
  await one.evaluate(() => void app.writes.push(app.like()));
  await type(other, 3, "d");
  world.mend();
  await one.evaluate(() => Promise.all(app.writes));
  await bothShow("online, 0 pending, 5 likes, 0 items");
  await becomes(other, () => [app.client.offline.status.storageError?.code ?? "", app.client.offline.status.refused], ["", 0]);
  await edits(other, "abcd");
  await eventually(async () => assert.deepEqual([await silos.get(Likes("zoe")), await silos.get(Texts("zoe"))], [5, "abcd"]));
});

test("a group of a query is held", async () => {
  await world.elsewhere("vic").variable(Cards).add({ owner: "vic", title: "mow", open: true }, { owner: "wes", title: "rake", open: true });
  const titles = async () => (await app.client.get(app.web.ByOwner("vic").all())).map(({ title }) => title);
  const first = await world.open("/?user=vic");
  await first.evaluate(() => app.client.offline.hold(app.web.ByOwner("vic").all()));
  await becomes(first, titles, ["mow"]);
  await first.close();
  world.cut(/^\/(edge|api)/);
  await becomes(await world.open("/?user=vic"), titles, ["mow"]);
});

test("a document of Yjs is edited and merged offline, outlasts its tab, and meets the edits of others", async (t) => {
  const client = world.connect("yan");
  const other = new YjsProvider(client, Drafts("yan"), new Doc(), { room: Awareness("yan") });
  t.after(() => client.close());
  const first = await world.open("/?user=yan");
  await first.evaluate(() => app.client.offline.hold(app.web.Drafts("yan")));
  world.cut(/^\/(edge|api)/);
  await becomes(first, () => app.client.offline.status.state, "offline");
  other.doc.getText().insert(0, "online");
  await first.evaluate(async () => {
    const draft = await app.draft();
    for (let i = 0; i < 50; i++) {
      draft.doc.getText().insert(i, "x");
      await draft.flush();
    }
  });
  await first.close();
  const second = await world.open("/?user=yan");
  assert.equal(await second.evaluate(async () => (await app.draft()).doc.getText().length), 50);
  world.mend();
  await eventually(() => assert.deepEqual([other.doc.getText().length, other.awareness.getStates().size], [56, 2]));
  assert.ok((await world.elsewhere("yan").get(Drafts("yan"))).length < 32);
  await second.close();
  await eventually(() => assert.equal(other.awareness.getStates().size, 1));
});
