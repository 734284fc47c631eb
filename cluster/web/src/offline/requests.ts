// A tab's requests to the "host", the worker that runs the edge node for all tabs (host.ts). They go over the tab's Line (line.ts).
// The host may change at any time, so a request stays open here until it ends. Tab (tab.ts) owns the Requests, and its topics and open
// texts use them too.

import type { Json } from "../codec.js";
import { type Fate, fromProblem, MartinelliError } from "../errors.js";
import { type CallOptions, defaultTimeout, onAbort, sleep } from "../retry.js";
import type { Line } from "./line.js";
import type { Ask, FromHost } from "./messages.js";

/** Gets the answers to one request. Only a watch gets `value`, and `missing` when the node has no copy. */
export interface Handler {
  end(error: MartinelliError | undefined, json: string | undefined): void;
  value?(json: string): void;
  missing?(error: MartinelliError): void;
}

/** The open requests of a tab. Each new host gets them all again. */
export class Requests {
  readonly #line: Line;
  readonly #open = new Map<string, { ask: Ask; handler: Handler }>();
  #last = 0;

  constructor(line: Line) {
    this.#line = line;
  }

  /** Sends a request, and returns a function that cancels it. */
  begin(ask: Ask, handler: Handler): () => void {
    const id = `${this.#line.tab}/${++this.#last}`;
    this.#open.set(id, { ask, handler });
    this.#line.send({ type: "ask", tab: this.#line.tab, id, ask });
    return () => this.#open.delete(id) && this.#line.send({ type: "stop", id });
  }

  has(id: string): boolean {
    return this.#open.has(id);
  }

  receive(message: FromHost): void {
    if (message.type === "host") {
      for (const [id, { ask }] of this.#open) this.#line.send({ type: "ask", tab: this.#line.tab, id, ask });
    } else if (message.type === "values") {
      for (const { ids, json } of message.values) for (const id of ids) this.#open.get(id)?.handler.value?.(json);
    } else if (message.type === "missing") {
      this.#open.get(message.id)?.handler.missing?.(fromProblem(message.problem));
    } else if (message.type === "end") {
      this.#end(message.id, message.problem && fromProblem(message.problem), message.json);
    }
  }

  /** Fails all requests but watches. Their fate is unknown, because a host may have got them. */
  abandon({ code, message }: MartinelliError): void {
    for (const [id, { ask }] of [...this.#open]) {
      if (ask.op !== "watch") this.#end(id, new MartinelliError({ code, message, fate: "unknown" }));
    }
  }

  /** Fails the open writes, so that they are not repeated. */
  abandonWrites(error: MartinelliError): void {
    for (const [id, { ask }] of [...this.#open]) {
      if (ask.op === "write") this.#end(id, error);
    }
  }

  #end(id: string, error: MartinelliError | undefined, json?: string): void {
    const request = this.#open.get(id);
    this.#open.delete(id);
    request?.handler.end(error, json);
  }
}

/** Begins some work, and returns a function that stops it. That function reports whether unfinished work may have taken effect. */
export type Work = (resolve: (result: Json) => void, reject: (error: unknown) => void) => () => Fate;

/** Waits for work, within the signal and the timeout of a call. `wait` is the sleep that measures the timeout. */
export async function bounded({ signal, timeout = defaultTimeout }: CallOptions, work: Work, wait = sleep): Promise<Json> {
  const over = new AbortController();
  let end: (() => Fate) | undefined;
  try {
    return await new Promise((resolve, reject) => {
      const giveUp = (code: string, message: string) => {
        if (!over.signal.aborted) reject(new MartinelliError({ code, message, fate: end?.() ?? "not-run" }));
      };
      const forget = onAbort(signal, () => giveUp("Cancelled", "The request was cancelled"));
      onAbort(over.signal, forget);
      if (signal?.aborted) return;
      end = work(resolve, reject);
      if (timeout === Infinity) return;
      void wait(timeout, over.signal).then(() => giveUp("Timeout", "The edge node did not answer in time. See client.offline.status"));
    });
  } finally {
    over.abort();
    end?.();
  }
}
