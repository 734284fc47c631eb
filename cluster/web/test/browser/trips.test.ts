// The application of integration/internal/trips in a browser: its list, search and balances are right with and without a network.
import assert from "node:assert/strict";
import { after, afterEach, before, test } from "node:test";

import { from } from "@martinelli/client";
import type { Page } from "puppeteer-core";

import { Balances, Expenses, SavedSearch, Trip } from "../../../../integration/internal/trips/grain_gen.js";
import { eventually } from "../cluster.js";
import { World } from "./world.js";

const world = new World("build/trips");
before(() => world.start("-trips"));
after(() => world.stop());
afterEach(async () => {
  await world.closeTabs();
  world.mend();
  assert.deepEqual(world.errors.splice(0), []);
});

/** Waits until the lists with these ids have these lines. */
function lists(tab: Page, expected: Record<string, string[]>): Promise<void> {
  const read = (ids: string[]) =>
    Object.fromEntries(ids.map((id) => [id, Array.from(document.querySelectorAll(`#${id} li`), (line) => line.textContent)]));
  return eventually(async () => assert.deepEqual(await tab.evaluate(read, Object.keys(expected)), expected));
}

async function add(tab: Page, fields: { title: string; place: string; cents: string }): Promise<void> {
  for (const [name, text] of Object.entries(fields)) await tab.locator(`[name=${name}]`).fill(text);
  await tab.click("#add");
}

test("an expense that is made offline shows in the list, the search and the balances after a reload, and once when online", async () => {
  const [ann, bob] = [world.elsewhere("ann"), world.elsewhere("bob")];
  await ann.grain(Trip("rome")).create(["bob"]);
  const hotel = { payer: "bob", title: "Hotel", place: "Roma", cents: 9000n, day: new Date(1.7e12), participants: ["ann", "bob"] };
  await eventually(() => bob.variable(Expenses("rome")).set("hotel", hotel)); // His silo may not know the members yet.
  await ann.grain(Trip("rome")).pay("bob", 500n);

  const tab = await world.open("/?user=ann&trip=rome");
  await lists(tab, { list: ["Hotel 9000"], found: ["Hotel 9000"], balances: ["ann -4000", "bob 4000"], debtors: ["ann"] });
  await tab.waitForSelector("#held");
  await tab.evaluate(() => navigator.serviceWorker.ready.then(() => undefined));

  world.cut();
  await lists(tab, { sync: ["offline, 0 waiting"] });
  await add(tab, { title: "Café dinner", place: "Trastevere", cents: "10000" });
  const withDinner = { list: ["Café dinner 10000", "Hotel 9000"], balances: ["ann 1000", "bob -1000"] };
  await lists(tab, { ...withDinner, found: withDinner.list, sync: ["offline, 1 waiting"] });

  await tab.reload();
  await lists(tab, { ...withDinner, found: withDinner.list, debtors: ["ann"], sync: ["offline, 1 waiting"] });
  await tab.type("[name=search]", "CAFE tras");
  const found = ["Café dinner 10000"];
  await lists(tab, { found });
  await tab.click("#save");
  await lists(tab, { saved: found, sync: ["offline, 2 waiting"] });
  assert.equal((await bob.get(from(Expenses("rome")).page())).total, 1);

  world.mend();
  const online = { ...withDinner, saved: found, debtors: ["bob"] };
  await lists(tab, { ...online, found, sync: ["online, 0 waiting"] });
  // Bob reads at another silo, whose copy of the view may get the change after Ann's.
  await eventually(async () =>
    assert.deepEqual((await bob.get(from(Balances.group("rome")).orderBy("cents").page())).items, [
      { user: "bob", cents: -1000n },
      { user: "ann", cents: 1000n },
    ]),
  );

  // A second tab shares the node. The same page also works without one, and all three follow what another member does.
  const [second, thin] = [await world.open("/?user=ann&trip=rome"), await world.open("/?user=bob&trip=rome&thin")];
  for (const page of [second, thin]) await lists(page, { ...online, found: withDinner.list });
  await add(thin, { title: "Cafeteria", place: "Trastevere", cents: "4000" });
  const saved = [...found, "Cafeteria 4000"];
  const later = { list: ["Cafeteria 4000", ...withDinner.list], balances: ["ann -1000", "bob 1000"], saved, debtors: ["ann"] };
  for (const page of [tab, second, thin]) await lists(page, later);

  // The second tab takes the node over, with the queries that are live.
  await tab.close();
  await bob.variable(Expenses("rome")).remove("hotel");
  await lists(second, { found: saved, balances: ["ann 3500", "bob -3500"] });
});

test("an expense that the silos refuse leaves the list, the search and the balances", async () => {
  await world.elsewhere("cy").grain(Trip("oslo")).create(["di"]);
  await eventually(() => world.elsewhere("di").get(Expenses("oslo")));
  const tab = await world.open("/?user=cy&trip=oslo");
  await tab.waitForSelector("#held");
  world.cut();
  await lists(tab, { sync: ["offline, 0 waiting"] });
  await add(tab, { title: "Refund", place: "Oslo", cents: "-200" });
  await lists(tab, { list: ["Refund -200"], found: ["Refund -200"], balances: ["cy -100", "di 100"] });
  world.mend();
  await lists(tab, { list: [], found: [], balances: [], sync: ["online, 0 waiting"] });
});

test("neither a long search nor a bad saved search breaks the page", async () => {
  const gus = world.elsewhere("gus");
  await world.elsewhere("fay").grain(Trip("bern")).create(["gus"]);
  const hotel = { payer: "gus", title: "Hotel", place: "Bern", cents: 9000n, day: new Date(1.7e12), participants: ["fay", "gus"] };
  await eventually(() => gus.variable(Expenses("bern")).set("hotel", hotel));
  const found = ["Hotel 9000"];
  for (const option of ["", "&thin"]) {
    const tab = await world.open(`/?user=fay&trip=bern${option}`);
    await lists(tab, { found });
    for (const text of ["x", '{"where":{"field":"gone","eq":1}}']) {
      await gus.variable(SavedSearch("bern")).set(text);
      await lists(tab, { found, saved: ["The saved search does not work"] });
      await tab.click("#save");
      await lists(tab, { saved: found });
      await eventually(async () => assert.match((await gus.get(SavedSearch("bern"))) ?? "", /words/));
    }
    await tab.type("[name=search]", "h ".repeat(20) + "x");
    await lists(tab, { found: [], list: found });
    await tab.keyboard.press("Backspace");
    await lists(tab, { found });
  }
});

test("a stranger cannot query a trip", async () => {
  const eve = world.elsewhere("eve");
  await assert.rejects(eve.get(from(Expenses("rome")).page()), { code: "Denied" });
  await assert.rejects(eve.get(from(Balances.group("rome")).page()), { code: "Denied" });
});
