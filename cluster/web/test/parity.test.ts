// The page's editors run the scripts that Go's have run. EDITOR_SCRIPTS says how many, EDITOR_SEED is the first seed, and
// EDITOR_LONGEST bounds an insertion.
import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { test } from "node:test";

import type { Delta } from "../src/editing/delta.js";
import { openText } from "../src/editing/index.js";
import { createClient } from "../src/index.js";
import { Texts } from "./app.js";
import { checkSplices } from "./editing.js";
import type { Sent } from "./scripted.js";

type Three<T> = [T, T, T];

/** See integration/internal/web/editors. */
interface Step {
  who: 0 | 1 | 2;
  op: "step" | "merge" | "undo" | "redo" | "pull";
  at: number;
  remove: number;
  insert: string;
  from: 0 | 1 | 2;
  text: string;
}

/** Opens an empty text at a silo that only notes writes. The script decides when the editor hears of others. */
async function editor(writer: string) {
  const listeners = new Map<string, (event: { data: unknown }) => void>();
  const say = (message: object) => listeners.get("message")?.({ data: JSON.stringify(message) });
  const made: Delta[] = [];
  let watch = 0;
  class Wire {
    addEventListener(type: string, listener: (event: { data: unknown }) => void) {
      listeners.set(type, listener);
      if (type === "open") queueMicrotask(() => listener({ data: null }));
    }
    send(text: string) {
      const { op, id, body } = JSON.parse(text) as Sent;
      queueMicrotask(() => {
        if (op === "hello") say({ op: "welcome", principal: writer, cluster: "one" });
        if (op === "watch") say({ id: (watch = id), update: { seed: "s", writer, deltas: [] } });
        if (op === "write" && made.push((body as { delta: Delta }).delta)) say({ id });
      });
    }
    close = () => undefined;
  }
  const client = createClient({ url: "http://127.0.0.1/api", WebSocket: Wire });
  const text = await openText(client, Texts("k"));
  checkSplices(text);
  return { client, text, made, heard: [0, 0, 0], hear: (deltas: Delta[]) => say({ id: watch, update: { deltas } }) };
}

test("three writers' edits and undos give the same texts as in Go", async () => {
  const { EDITOR_SCRIPTS = "100", EDITOR_SEED = "1", EDITOR_LONGEST = "200" } = process.env;
  const flags = ["-scripts", EDITOR_SCRIPTS, "-seed", EDITOR_SEED, "-longest", EDITOR_LONGEST];
  const command = ["run", "../../integration/internal/web/editors", ...flags];
  const lines = execFileSync("go", command, { encoding: "utf8", maxBuffer: Infinity }).trim().split("\n");
  assert.equal(lines.length, Number(EDITOR_SCRIPTS));
  for (const line of lines) {
    const { seed, steps } = JSON.parse(line) as { seed: number; steps: Step[] };
    const editors = await Promise.all(["9", "10", "18446744073709551000"].map(editor));
    try {
      for (const [index, { who, op, at, remove, insert, from, text: expected }] of steps.entries()) {
        const { text, heard, hear } = (editors as Three<(typeof editors)[0]>)[who];
        const made = editors[from]?.made ?? [];
        if (op === "undo" || op === "redo") {
          text[op]();
        } else if (op === "pull") {
          hear(made.slice(heard[from]));
          heard[from] = made.length;
        } else {
          text.splice(at, remove, insert, { undo: op });
        }
        await text.flush();
        if (text.value !== expected) assert.deepEqual({ seed, index, op, text: text.value }, { seed, index, op, text: expected });
      }
      assert.equal(new Set(editors.map(({ text }) => text.value)).size, 1, `seed ${seed}`);
    } finally {
      for (const { client } of editors) client.close();
    }
  }
});
