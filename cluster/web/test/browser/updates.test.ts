// Two users edit the records of a map that merges by field, each with an offline node.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";

import type { Page } from "puppeteer-core";

import { type Task, Tasks } from "../app.js";
import { eventually } from "../cluster.js";
import { becomes, World } from "./world.js";

const world = new World();
before(() => world.start());
after(() => world.stop());
afterEach(async () => {
  await world.closeTabs();
  world.mend();
  assert.deepEqual(world.errors.splice(0), []);
});

const due = new Date("2026-03-01T12:00:00Z");
const wine: Task = { owner: "ada", title: "wine", done: false, points: 3, due, labels: ["red"], venue: { city: "Rome", street: "" } };

/** Creates the task "a" on a board, and returns a tab of each user that holds and shows the board. They are offline then. */
async function offlineAt(board: string, ...users: string[]): Promise<Page[]> {
  await world.elsewhere("ada").variable(Tasks(board)).set("a", wine);
  const tabs: Page[] = [];
  for (const user of users) {
    const tab = await world.open(`/?user=${user}`);
    await tab.evaluate((board) => app.client.offline.hold(app.web.Tasks(board)), board);
    await becomes(tab, () => navigator.serviceWorker.controller !== null, true);
    await watch(tab, board);
    await shows(tab, { a: wine });
    tabs.push(tab);
  }
  world.cut();
  for (const tab of tabs) await becomes(tab, () => app.client.offline.status.state, "offline");
  return tabs;
}

async function watch(tab: Page, board: string): Promise<void> {
  await tab.evaluate((board) => {
    app.client.watch(app.web.Tasks(board), (tasks) => (document.title = JSON.stringify(Object.fromEntries(tasks))), reportError);
  }, board);
}

function shows(tab: Page, tasks: Record<string, Task>): Promise<void> {
  return becomes(tab, () => JSON.parse(document.title || "null") as unknown, JSON.parse(JSON.stringify(tasks)));
}

/** Reconnects the tabs, and waits until they and the silos have these tasks. */
async function converge(board: string, tabs: Page[], tasks: Record<string, Task>): Promise<void> {
  world.mend();
  for (const tab of tabs) await tab.evaluate(() => app.client.offline.flush());
  for (const tab of tabs) await shows(tab, tasks);
  await eventually(async () => assert.deepEqual(Object.fromEntries(await world.elsewhere("ada").get(Tasks(board))), tasks));
}

test("two users edit different fields of one record offline, and both edits survive", async () => {
  const [ada, bob] = await offlineAt("party", "ada", "bob");
  assert(ada && bob);
  await ada.evaluate(() => app.client.variable(app.web.Tasks("party")).update("a", { title: "tea", due: undefined }));
  await bob.evaluate(() => app.client.variable(app.web.Tasks("party")).update("a", { due: new Date("2026-04-01T00:00:00Z") }));
  const later = new Date("2026-04-01T00:00:00Z");
  await shows(ada, { a: { ...wine, title: "tea" } });
  await bob.reload();
  await watch(bob, "party");
  await shows(bob, { a: { ...wine, due: later } });
  await converge("party", [ada, bob], { a: { ...wine, title: "tea", due: later } });
});

test("fields that are cleared offline stay cleared", async () => {
  const [cy] = await offlineAt("picnic", "cy");
  assert(cy);
  await cy.evaluate(() => app.client.variable(app.web.Tasks("picnic")).update("a", { title: "", points: 0, due: null, labels: [] }));
  await world.elsewhere("ada").variable(Tasks("picnic")).update("a", { done: true });
  await converge("picnic", [cy], { a: { ...wine, title: "", points: 0, due: null, labels: [], done: true } });
});

test("an offline update does not revive a record that another user has removed", async () => {
  const [di] = await offlineAt("dinner", "di");
  assert(di);
  await world.elsewhere("ada").variable(Tasks("dinner")).remove("a");
  await di.evaluate(() => app.client.variable(app.web.Tasks("dinner")).update("a", { title: "tea" }));
  await converge("dinner", [di], {});
  assert.equal(await di.evaluate(() => app.codeOf(app.client.variable(app.web.Tasks("dinner")).update("a", { done: true }))), "NoRecord");
});

test("offline, a new record can be updated at once, an unknown one cannot, and a refused update is taken back", async () => {
  const [eve] = await offlineAt("lunch", "eve");
  assert(eve);
  const code = await eve.evaluate(async () => {
    const ref = app.web.Tasks("lunch");
    const { set, update } = app.client.variable(ref);
    const task = (await app.client.get(ref)).get("a") as Task;
    await Promise.all([set("b", task), update("b", { points: 4 })]);
    await app.client.offline.group((group) => {
      group.variable(ref).set("c", task);
      group.variable(ref).update("c", { points: 5 });
    });
    await update("a", { owner: "eve" });
    return app.codeOf(update("unknown", { done: true }));
  });
  assert.equal(code, "NotHeld");
  const created = { b: { ...wine, points: 4 }, c: { ...wine, points: 5 } };
  await shows(eve, { a: { ...wine, owner: "eve" }, ...created });
  await converge("lunch", [eve], { a: wine, ...created });
  await becomes(eve, async () => (await app.client.get(app.Refusals)).map(({ error }) => error.code), ["Denied"]);
});
