import assert from "node:assert/strict";
import { test } from "node:test";

import * as Y from "yjs";

import { YjsProvider } from "../src/yjs/index.js";
import { newPiece, Pieces, updateOf } from "../src/yjs/pieces.js";
import { Drafts } from "./app.js";
import { scripted } from "./scripted.js";

function documentOf(pieces: Iterable<string>): Y.Doc {
  const doc = new Y.Doc();
  for (const piece of pieces) Y.applyUpdate(doc, updateOf(piece));
  return doc;
}

/** Merges what one client sees of the set. The result makes the write. */
function merging(set: Set<string>, seen: string[], maxBytes: number): () => void {
  const pieces = new Pieces(new Y.Doc());
  for (const piece of seen) pieces.all.set(piece, updateOf(piece));
  const { add = [], remove = [] } = pieces.merge(maxBytes) ?? {};
  assert.ok(JSON.stringify({ add, remove }).length < (maxBytes * 4) / 3);
  return () => {
    for (const piece of remove) set.delete(piece);
    for (const piece of add) set.add(piece);
  };
}

test("merges lose nothing, though they see only some pieces, overlap, and arrive late or never", () => {
  for (let seed = 1; seed <= 4; seed++) {
    let state = seed;
    const random = (below: number) => (state = (state * 48271) % 0x7fffffff) % below;
    const set = new Set<string>();
    const truth = new Y.Doc();
    const late: (() => void)[] = [];
    const writers = [1, 2, 3].map((clientID) => Object.assign(new Y.Doc(), { clientID }));
    for (const writer of writers) {
      writer.on("update", (update, origin) => {
        if (origin === truth) return;
        set.add(newPiece(update));
        Y.applyUpdate(truth, update);
      });
    }
    for (let step = 0; step < 300; step++) {
      const writer = writers[random(3)] as Y.Doc;
      const text = writer.getText();
      if (random(5) === 0) Y.applyUpdate(writer, Y.encodeStateAsUpdate(truth), truth);
      if (random(6) === 0) writer.getMap("m").set(String(random(3)), new Y.Text(String(step)));
      else if (random(2) === 0 && text.length > 20) text.delete(random(text.length - 20), 20);
      else text.insert(random(text.length + 1), `<${step}>`.repeat(4));
      const seen = [...set].filter(() => step % 2 === 0 || random(20) > 0);
      if (random(3) === 0) late.push(merging(set, seen, seed % 2 ? 8000 : 700_000));
      if (random(3) === 0) late.splice(random(late.length + 1), 1)[0]?.();
    }
    const loaded = documentOf(set);
    assert.ok(set.size < 150, `seed ${seed}`);
    assert.equal(loaded.getText().toJSON(), truth.getText().toJSON(), `seed ${seed}`);
    assert.deepEqual(loaded.getMap("m").toJSON(), truth.getMap("m").toJSON(), `seed ${seed}`);
  }
});

test("a provider ends when another cluster answers", async (t) => {
  const { client, silo } = scripted(t);
  const codes: string[] = [];
  const provider = new YjsProvider(client, Drafts("a"), new Y.Doc(), { onError: ({ code }) => codes.push(code) });
  await silo.welcome();
  await silo.cut();
  await silo.welcome("ada", "another");
  assert.deepEqual(codes, ["SessionChanged"]);
  await assert.rejects(provider.flush(), { code: "Closed" });
});

test("history leaves the set, also beside a piece that is too large to merge", () => {
  const set = new Set<string>();
  const doc = new Y.Doc();
  doc.on("update", (update) => set.add(newPiece(update)));
  doc.getText("earlier").insert(0, "w");
  doc.getText("large").insert(0, "x".repeat(6000));
  for (let round = 1; round <= 1000; round++) {
    doc.getText().insert(doc.getText().length, "y".repeat(100));
    doc.getText().delete(0, 100);
    if (round % 20 === 0) merging(set, [...set], 20_000)();
  }
  assert.ok([...set].join().length < 10_000);
  assert.equal(documentOf(set).getText("large").length, 6000);
});
