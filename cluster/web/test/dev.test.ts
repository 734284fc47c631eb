import assert from "node:assert/strict";
import { mkdtempSync, renameSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import path from "node:path";
import { test } from "node:test";

import { Follower } from "../src/vite/dev.js";

/** A follower whose nodes are named by their slots. */
function begin() {
  const world = { seen: [] as string[], failure: "", shown: (): void => undefined };
  const compile = (slot: number) => {
    world.seen.push(`compile ${slot}`);
    return world.failure ? Promise.reject(new Error(world.failure)) : Promise.resolve(`slot ${slot}`);
  };
  const follower = new Follower(compile, {
    reload: () => world.seen.push("reload"),
    show(problem) {
      world.seen.push(`show ${problem}`);
      world.shown();
    },
    log: () => undefined,
  });
  async function update(build: number, shared: string, problem = "") {
    await follower.update({ build, shared, problem });
    return world.seen.splice(0);
  }
  return { world, follower, update };
}

test("the node is built only when what pages share has changed", async () => {
  const { follower, update } = begin();
  const first = follower.node();
  assert.deepEqual(await update(0, ""), []);
  assert.deepEqual(await update(1, "a"), ["compile 0", "reload"]);
  assert.equal(await first, "slot 0");
  assert.deepEqual(await update(2, "a"), ["reload"]);
  assert.deepEqual(await update(3, "b"), ["compile 1", "reload"]);
  assert.equal(await follower.node(), "slot 1");
});

test("a problem shows until the next good build, also in a page that loads later", async () => {
  const { follower, update } = begin();
  await update(1, "a");
  assert.deepEqual(await update(1, "a", "broken"), ["show broken"]);
  follower.showProblem();
  assert.deepEqual(await update(2, "a"), ["show broken", "reload"]);
  follower.showProblem();
  assert.deepEqual(await update(2, "a"), []);
});

test("a node that does not compile leaves the last good one, and is tried again", async () => {
  const { world, follower, update } = begin();
  await update(1, "a");
  world.failure = "no wasm";
  assert.deepEqual(await update(2, "b"), ["compile 1", "reload"]);
  assert.equal(await follower.node(), "slot 0");
  follower.showProblem();
  world.failure = "";
  assert.deepEqual(await update(3, "b"), ["show no wasm", "compile 1", "reload"]);
  assert.equal(await follower.node(), "slot 1");
});

test("a node that was compiled during an edit is built again, also if the edit is undone", async () => {
  const { follower, update } = begin();
  void follower.update({ build: 1, shared: "a", problem: "" });
  await follower.update({ build: 1, shared: "a", edited: true, problem: "" });
  assert.deepEqual(await update(2, "a"), ["compile 0", "reload", "compile 1", "reload"]);
  await follower.update({ build: 2, shared: "a", edited: true, problem: "" });
  assert.deepEqual(await update(3, "a"), ["reload"]);
});

test("a follower that Vite has replaced compiles nothing more", async (t) => {
  const { follower, update } = begin();
  const file = path.join(mkdtempSync(path.join(tmpdir(), "martinelli-")), "status.json");
  t.after(() => rmSync(path.dirname(file), { recursive: true }));
  writeFileSync(file, JSON.stringify({ build: 1, shared: "a", problem: "" }));
  follower.follow(file)();
  assert.deepEqual(await update(1, "a"), []);
});

test("it follows a file that is replaced", async (t) => {
  const { world, follower } = begin();
  const file = path.join(mkdtempSync(path.join(tmpdir(), "martinelli-")), "status.json");
  t.after(() => rmSync(path.dirname(file), { recursive: true }));
  writeFileSync(file, JSON.stringify({ build: 0, shared: "", problem: "" }));
  t.after(follower.follow(file));
  await new Promise<void>((shown) => {
    world.shown = shown;
    writeFileSync(`${file}.new`, JSON.stringify({ build: 0, shared: "", problem: "broken" }));
    renameSync(`${file}.new`, file);
  });
  assert.deepEqual(world.seen, ["show broken"]);
});
