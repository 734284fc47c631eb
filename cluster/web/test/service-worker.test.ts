import assert from "node:assert/strict";
import { test } from "node:test";
import { runInNewContext } from "node:vm";

import { buildSync } from "esbuild";

const script = buildSync({ entryPoints: ["src/vite/service-worker.ts"], format: "iife", write: false }).outputFiles[0]?.text ?? "";

type Listener = (event: { waitUntil: (work: Promise<unknown>) => void }) => void;

/** Installs and activates a build in a browser that has the caches `names`. */
async function deploy(names: Set<string>, version: string, fault?: string): Promise<void> {
  const listeners = new Map<string, Listener>();
  const done = () => Promise.resolve();
  runInNewContext(script, {
    URL,
    Response,
    martinelliBuild: { version, files: ["main.js"] },
    fetch: () => new Response("", { status: fault === "lacks" ? 404 : 200 }),
    self: {
      registration: { scope: "http://127.0.0.1/" },
      clients: { claim: done },
      skipWaiting: done,
      addEventListener: listeners.set.bind(listeners),
    },
    caches: {
      keys: () => [...names],
      has: (name: string) => names.has(name),
      delete: (name: string) => names.delete(name),
      open(name: string) {
        names.add(name);
        return { put: () => (fault === "full" ? Promise.reject(new Error(fault)) : done()) };
      },
    },
  });
  for (const type of ["install", "activate"]) await new Promise((waitUntil) => listeners.get(type)?.({ waitUntil }));
}

test("a failed install does not displace the build before it", async () => {
  for (const fault of ["lacks", "full"]) {
    const names = new Set<string>();
    await deploy(names, "1");
    await assert.rejects(deploy(names, "1", fault), new RegExp(fault));
    await assert.rejects(deploy(names, "2", fault), new RegExp(fault));
    await deploy(names, "3");
    assert.equal([...names].map((name) => name.at(-1)).join(), "1,3");
  }
});
