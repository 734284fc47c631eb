// Whose offline data a page erases. login/login.test.ts runs whole logins in Chromium.
import assert from "node:assert/strict";
import { test } from "node:test";

import { mustAskForErasure, type Stored, withIdentity } from "../src/login-record.js";

/** The principal that a silo names, and the time of the person's last erasure, unless the silo cannot tell. */
type Answer = [principal: string, erasure?: number];

function erasedAfter(...answers: Answer[]): string[] | undefined {
  let stored: Partial<Stored> = {};
  for (const [principal, erasure] of answers) {
    const identity = { principal, name: "", email: "", roles: [] };
    stored = withIdentity(stored, identity, mustAskForErasure(stored, identity) ? erasure : undefined);
  }
  return stored.toErase;
}

test("a principal that an erasure has replaced loses its data", () => {
  assert.deepEqual(erasedAfter(["a", 0], ["b", 100]), ["a"]);
  assert.deepEqual(erasedAfter(["a", 100], ["b", 200]), ["a"]);
});

test("a principal that a restore or another region has replaced keeps its data", () => {
  assert.deepEqual(erasedAfter(["a", 0], ["b", 0]), []);
  assert.deepEqual(erasedAfter(["a", 0], ["b", 100], ["c", 100]), ["a"], "after signing up again");
  assert.deepEqual(erasedAfter(["b", 100], ["a", 0], ["c", 100]), [], "after a region that was behind");
});

test("the page asks again if a silo cannot tell", () => {
  assert.deepEqual(erasedAfter(["a", 0], ["b"]), []);
  assert.deepEqual(erasedAfter(["a", 0], ["b"], ["b"], ["b", 100]), ["a"]);
  assert.deepEqual(erasedAfter(["a"], ["a", 100], ["b", 100]), []);
});
