// Downloads and runs the "program": the application's edge node, which `wasmc -worker` has compiled to WebAssembly. worker.ts calls
// this, and gives the resulting EdgeNode to its Host. The Go side is package cluster/edge/worker. It exports functions with callbacks
// and JSON texts, and this file wraps them in promises.
import type { Json } from "../codec.js";
import { fromProblem, MartinelliError, type Problem } from "../errors.js";
import { onAbort } from "../retry.js";
import type { Settings } from "./messages.js";

/**
 * Sends a request to an open edge node, and returns its answer as JSON. For a "follow" request, `changed` is called after each change,
 * and gets the new page if the target is a query.
 */
export type EdgeNode = (
  request: Record<string, Json | undefined>,
  signal?: AbortSignal,
  changed?: (json?: string) => void,
) => Promise<string>;

/** Passes on a token, or why there is none. */
export type TokenSource = (answer: (token: string, failure: string) => void) => void;

type Done = (json: string, problem: string) => void;

/** What the program sets as the global `martinelliNode`. */
interface Exports {
  version: number;
  /** Says that requests may have the field `local`. The program of an earlier release lacks it, and serves all other requests. */
  local?: boolean;
  open(settings: Settings, token: TokenSource, done: Done): void;
  begin(id: number, request: string, done: Done, changed?: (json?: string) => void): void;
  cancel(id: number): void;
}

const version = 1;
const versionMismatch = "The WebAssembly does not fit this client. Build it by wasmc -worker, of the same release";

declare const Go: new () => { importObject: WebAssembly.Imports; run(instance: WebAssembly.Instance): Promise<void> };

export function problemOf(error: unknown): Problem {
  if (!(error instanceof MartinelliError)) return { name: "NodeFailed", detail: String(error), fate: "unknown" };
  return { name: error.code, detail: error.message, fate: error.fate, field: error.field, retry: error.retry };
}

function answerOf(call: (done: Done) => void): Promise<string> {
  return new Promise((resolve, reject) => {
    call((json, problem) => (problem ? reject(fromProblem(JSON.parse(problem) as Problem)) : resolve(json)));
  });
}

/** Fetches the program. Every tab does so at its start, because it may have to take the store over without a network. */
export async function download({ wasm, loader }: Settings): Promise<Blob> {
  const [response] = await Promise.all([fetch(wasm, { priority: "low" }), import(/* @vite-ignore */ loader) as Promise<unknown>]);
  const program = await response.blob();
  if ((await program.slice(0, 4).text()) !== "\0asm") {
    throw new Error(`${wasm} answers with status ${response.status} and no WebAssembly. Deploy all files of the build`);
  }
  return program;
}

/** Runs the program, and returns what opens its node. One node at a time may be open. */
export async function run(program: Blob, exited: () => void): Promise<(settings: Settings, token: TokenSource) => Promise<EdgeNode>> {
  const go = new Go();
  const { instance } = await WebAssembly.instantiate(await program.arrayBuffer(), go.importObject);
  go.run(instance).then(exited, exited);
  const exports = (globalThis as { martinelliNode?: Exports }).martinelliNode;
  if (exports?.version !== version) throw new Error(versionMismatch);
  let lastId = 0;
  const node: EdgeNode = (request, signal, changed) => {
    if (request.local && !exports.local)
      return Promise.reject(new MartinelliError({ code: "Unsupported", message: versionMismatch, fate: "not-run" }));
    const id = ++lastId;
    const answer = answerOf((done) => exports.begin(id, JSON.stringify(request), done, changed));
    return answer.finally(onAbort(signal, () => exports.cancel(id)));
  };
  return async (settings, token) => {
    await answerOf((done) => exports.open(settings, token, done));
    return node;
  };
}
