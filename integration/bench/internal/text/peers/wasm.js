// Runs a program that wasmc has built, with access to files: node wasm.js DIR ARGUMENTS
import fs from "node:fs";
import path from "node:path";
import { pathToFileURL } from "node:url";

const [dir, ...args] = process.argv.slice(2);
Object.assign(globalThis, { fs, path });
await import(pathToFileURL(path.join(dir, "wasm_exec.js")));
const go = Object.assign(new globalThis.Go(), { argv: ["main", ...args], exit: process.exit });
const { instance } = await WebAssembly.instantiate(fs.readFileSync(path.join(dir, "main.wasm")), go.importObject);
await go.run(instance);
