// The scenes that are both tests and rows of `make bench-web`.
import assert from "node:assert/strict";

import type { Page } from "puppeteer-core";

import { Items, Likes } from "../app.js";
import { eventually } from "../cluster.js";
import { becomes, isWebKit, shows, type World } from "./world.js";

export async function neverWentBack(tab: Page, last: number): Promise<void> {
  const likes = await tab.evaluate(() => app.likes);
  assert.deepEqual(
    likes,
    likes.toSorted((a, b) => a - b),
  );
  assert.equal(likes.at(-1), last);
}

/** A first visit shows data and a write while the server holds the node back. It returns how many values. Run it first. */
export async function paintsBeforeTheNode(world: World): Promise<number> {
  await world.elsewhere("ann").variable(Likes("ann")).add(5);
  const release = world.delayNode();
  const tab = await world.open("/?user=ann");
  await shows(tab, "loading, 0 pending, 5 likes, 0 items");
  await tab.evaluate(() => app.writes.push(app.like()));
  await shows(tab, "loading, 0 pending, 6 likes, 0 items");
  const painted = await tab.evaluate(() => app.likes.length);
  release();
  await tab.evaluate(() => app.client.offline.flush());
  await world.elsewhere("ann").variable(Likes("ann")).add(1);
  await shows(tab, "online, 0 pending, 7 likes, 0 items");
  await neverWentBack(tab, 7);
  await tab.close();
  return painted;
}

/** Starts so many increments, and adds as many items. */
function write(tab: Page, count: number): Promise<void> {
  return tab.evaluate((count) => {
    for (let i = 0; i < count; i++) app.writes.push(app.like(), app.client.variable(app.web.Items(app.user)).add(crypto.randomUUID()));
  }, count);
}

async function stored(...tabs: Page[]): Promise<void> {
  for (const tab of tabs) await tab.evaluate(() => Promise.all(app.writes));
}

/** Three tabs write offline, and the one with the store is killed. It returns how many changes were made, and how many the silos have. */
export async function threeTabs(world: World, each: number): Promise<{ made: number; arrived: number }> {
  const first = await world.open("/?user=bea&aged");
  await becomes(first, () => app.hasStore(), true);
  await first.evaluate(() => app.client.offline.hold(app.web.Likes("bea"), app.web.Items("bea")));
  await becomes(first, () => navigator.serviceWorker.controller !== null, true);
  world.cut();
  const [second, third] = [await world.open("/?user=bea"), await world.open("/some/route?user=bea")];
  const tabs = [first, second, third];
  for (const tab of tabs) await write(tab, each);
  await stored(...tabs);
  for (const tab of tabs) await shows(tab, `offline, ${6 * each} pending, ${3 * each} likes, ${3 * each} items`);

  // One write is certainly stored and unanswered when the tab dies. Those of the third tab are at any stage.
  await second.evaluate(() => app.deafen());
  await write(second, each);
  await becomes(third, () => app.client.offline.status.pending, 6 * each + 1);
  if (!isWebKit) await becomes(third, () => app.usesJournal(), true); // WebKitGTK lacks createSyncAccessHandle.
  await write(third, each);
  await world.kill(first);
  await stored(second, third);
  const made = 5 * each;
  for (const tab of [second, third]) await shows(tab, `offline, ${2 * made} pending, ${made} likes, ${made} items`);

  world.mend();
  await third.evaluate(() => app.client.offline.flush());
  for (const tab of [second, third]) {
    await shows(tab, `online, 0 pending, ${made} likes, ${made} items`);
    await neverWentBack(tab, made);
  }
  let arrived = 0;
  await eventually(async () => {
    const silos = world.elsewhere("bea");
    const [likes, items] = [await silos.get(Likes("bea")), (await silos.get(Items("bea"))).length];
    assert(likes >= made && items >= made, `the silos have ${likes} likes and ${items} items of ${made}`);
    arrived = Number(likes) + items;
  });
  return { made: 2 * made, arrived };
}
