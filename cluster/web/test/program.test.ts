// The script's side of the WebAssembly, over a program that only sets its exports.
import assert from "node:assert/strict";
import { test } from "node:test";

import type { Settings } from "../src/offline/messages.js";
import { run } from "../src/offline/program.js";

type Done = (json: string, problem: string) => void;

/** Opens a node that answers each request with itself. */
async function open(marks: object) {
  class Go {
    importObject = {};
    run = () => new Promise(() => undefined);
  }
  const martinelliNode = {
    ...marks,
    open: (_settings: Settings, _token: unknown, done: Done) => done("", ""),
    begin: (_id: number, request: string, done: Done) => done(request, ""),
  };
  Object.assign(globalThis, { Go, martinelliNode });
  const start = await run(new Blob(["\0asm\x01\0\0\0"]), () => undefined);
  return start({} as Settings, () => undefined);
}

test("the program of an earlier release serves all but local requests, whose error says the next step", async () => {
  const message = /Build it by wasmc -worker, of the same release/;
  const earlier = await open({ version: 1 });
  assert.equal(await earlier({ op: "read" }), '{"op":"read"}');
  await assert.rejects(earlier({ op: "read", local: true }), { code: "Unsupported", message });

  const current = await open({ version: 1, local: true });
  assert.equal(await current({ local: true }), '{"local":true}');
  await assert.rejects(open({ version: 2, local: true }), { message });
});
