// Updates of a map that merges by field, against a scripted silo. test/browser/updates.test.ts has the offline node.
import assert from "node:assert/strict";
import { test } from "node:test";

import { Prices, type Task, Tasks } from "./app.js";
import { problem, scripted, settle } from "./scripted.js";

const wine: Task = { owner: "ada", title: "wine", done: true, points: 3, due: null, labels: [], venue: { city: "Rome", street: "" } };

test("an update sends null and zero values, and leaves out absent and undefined fields", async (t) => {
  const { client, silo } = scripted(t);
  const done = client.variable(Tasks("home")).update("a", { title: "", done: false, points: 0, due: null, labels: undefined });
  await silo.welcome();
  const { id, body } = await silo.take("write");
  assert.deepEqual(body, { update: [{ key: "a", value: { title: "", done: false, points: 0, due: null } }] });
  await silo.say({ id, result: null });
  await done;
});

test("the types allow only the fields of a map that merges by field", async (t) => {
  const { client } = scripted(t);
  const { update } = client.variable(Tasks("home"));
  // @ts-expect-error: the field is misspelled.
  await assert.rejects(update("a", { titel: "x" }), { code: "NotSent", message: /titel is unknown. Use owner or title/ });
  // @ts-expect-error: a number cannot be null.
  await assert.rejects(update("a", { points: null }), { code: "NotSent" });
  // @ts-expect-error: a plain map has no updates.
  assert.equal(client.variable(Prices("home")).update, undefined);
});

test("an update shows on top of the changes of others, and neither creates nor revives a record", async (t) => {
  const { client, silo } = scripted(t);
  let shown: ReadonlyMap<string, Task> | undefined;
  client.watch(Tasks("home"), (tasks) => (shown = tasks), assert.ifError);
  await silo.welcome();
  const { id } = await silo.take("watch");
  const entry = (task: object) => [{ key: "a", value: { ...wine, ...task } }];
  await silo.say({ id, update: { value: entry({}) } });

  const { update } = client.variable(Tasks("home"));
  const failed = ["a", "b"].map((key) => assert.rejects(update(key, { title: "tea" }), { code: "NoRecord" }));
  await settle();
  assert.deepEqual(shown, new Map([["a", { ...wine, title: "tea" }]]));
  const row = shown.get("a");
  await silo.say({ id, update: { added: [{ key: "c", value: wine }] } });
  assert.equal(shown.get("a"), row, "the row stays the same object");

  await silo.say({ id, update: { added: entry({ points: 4 }), removed: entry({}) } });
  assert.deepEqual(shown.get("a"), { ...wine, title: "tea", points: 4 });
  await silo.say({ id, update: { removed: entry({ points: 4 }) } });
  assert.deepEqual([...shown.keys()], ["c"]);
  for (const write of [...(await silo.rest())]) await silo.say({ id: write.id, error: problem("NoRecord", "not-run") });
  await Promise.all(failed);
});

test("a waiting update is replaced only by one of the same fields", async (t) => {
  const { client, silo } = scripted(t);
  const { set, update } = client.variable(Tasks("home"));
  const all = [set("a", wine), ...[{ title: "t" }, { title: "tea" }, { done: false }].map((fields) => update("a", fields))];
  all.push(update("b", { done: true }));
  await silo.welcome();
  const updateOf = (key: string, value: object) => ({ update: [{ key, value }] });
  const put = { put: [{ key: "a", value: wine }] };
  for (const expected of [put, updateOf("b", { done: true }), updateOf("a", { title: "tea" }), updateOf("a", { done: false })]) {
    const { id, body } = await silo.take("write");
    assert.deepEqual(body, expected);
    await silo.say({ id, result: null });
  }
  await Promise.all(all);
});
