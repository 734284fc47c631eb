// What the tests of texts and lists share.
import assert from "node:assert/strict";

import type { SharedMovableList, SharedText } from "../src/editing/index.js";

export type Random = (below: number) => number;

export function seeded(seed: number): Random {
  let state = seed * 7919;
  return (below) => (state = (state * 48271) % 0x7fffffff) % below;
}

/** Returns a splice that splits no character. */
export function randomSplice(value: string, below: Random, words = ["a", "bc", "🍷", "é\n", "d😀e", ""]) {
  const points = Array.from(value);
  const from = below(3) ? below(points.length + 1) : points.length * below(2);
  const units = (start: number, count: number) => points.slice(start, start + count).join("").length;
  return { at: units(0, from), remove: units(from, below(3) ? 0 : below(5)), insert: words[below(words.length)] ?? "" };
}

/** Makes an edit, and checks that it shows at once. Silos refuse an exclamation mark. */
export function editText(text: SharedText, below: Random): void {
  if (below(6) === 0) {
    text[below(3) ? "undo" : "redo"]();
    return;
  }
  const { value } = text;
  const { at, remove, insert } = randomSplice(value, below, below(25) ? undefined : ["!"]);
  text.splice(at, remove, insert, { undo: below(2) ? "merge" : "step" });
  assert.equal(text.value, value.slice(0, at) + insert + value.slice(at + remove));
}

export function editList(list: SharedMovableList<string>, below: Random): void {
  if (below(6) === 0) {
    list[below(3) ? "undo" : "redo"]();
    return;
  }
  const expected = [...list.value];
  const [from, to] = [below(list.length + 1), below(list.length || 1)];
  if (from === list.length || below(4) === 0) {
    const element = below(25) ? String(below(1e9)) : "!";
    list.insert(from, element);
    expected.splice(from, 0, element);
  } else if (below(5) === 0) {
    list.remove(from);
    expected.splice(from, 1);
  } else {
    list.move(from, to);
    expected.splice(to, 0, ...expected.splice(from, 1));
  }
  assert.deepEqual(list.value, expected);
}

/** Checks after each change that its splices lead to the value. */
export function checkSplices(shared: SharedText | SharedMovableList<string>): void {
  let { value } = shared as SharedText; // Arrays have the same methods.
  (shared as SharedText).watch((splices) => {
    for (const { at, remove, insert } of splices) value = value.slice(0, at).concat(insert, value.slice(at + remove));
    assert.deepEqual(value, shared.value);
  });
}
