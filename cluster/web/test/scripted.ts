import assert from "node:assert/strict";
import type { TestContext } from "node:test";

import type { Offline } from "../src/client.js";
import { type ClientOptions, createClient, type Fate } from "../src/index.js";
import type { Request } from "../src/protocol.js";
import type { WebSocketLike } from "../src/socket.js";
import type { Store } from "../src/store.js";

export type Sent = Omit<Request, "op"> & { op: string; id: number; token?: string; session?: string };

/** Lets all promises settle that can. */
export const settle = () => new Promise((resolve) => setImmediate(resolve));

export function problem(name: string, fate: Fate, more: object = {}): object {
  return { name, detail: name, fate, ...more };
}

/** Simulates time, and returns a function that lets milliseconds pass. */
export function simulateTime(t: TestContext): (time: number) => Promise<void> {
  t.mock.timers.enable({ apis: ["setTimeout", "Date"] });
  return async (time) => {
    await settle();
    for (let left = time; left > 0; left -= 250) {
      t.mock.timers.tick(Math.min(left, 250));
      await settle();
    }
  };
}

/** Returns a client whose silo the test plays, message by message and in simulated time. */
export function scripted<S extends Store | undefined = undefined>(
  t: TestContext,
  options: Partial<ClientOptions> & { offline?: Offline<S> } = {},
) {
  const pass = simulateTime(t);
  const wires: Wire[] = [];

  class Wire implements WebSocketLike {
    readonly listeners = new Map<string, (event: { data: unknown }) => void>();
    readonly sent: Sent[] = [];
    constructor(readonly url: string) {
      wires.push(this);
    }
    addEventListener(type: string, listener: (event: { data: unknown }) => void) {
      this.listeners.set(type, listener);
    }
    send(text: string) {
      this.sent.push(JSON.parse(text) as Sent);
    }
    close() {
      this.listeners.get("close")?.({ data: null });
    }
  }

  async function emit(type: string, message?: object) {
    await settle();
    wires.at(-1)?.listeners.get(type)?.({ data: JSON.stringify(message) });
    await settle();
  }

  const silo = {
    wires,
    say: (message: object) => emit("message", message),
    /** Returns what the client has sent and the test has not taken. */
    async rest(): Promise<Sent[]> {
      await settle();
      return wires.at(-1)?.sent ?? [];
    },
    async take(op: string): Promise<Sent> {
      const rest = await silo.rest();
      const found = rest.find((message) => message.op === op);
      assert.ok(found, `The client has sent no ${op}, but ${JSON.stringify(rest)}`);
      rest.splice(rest.indexOf(found), 1);
      return found;
    },
    async welcome(principal = "ada", cluster = "one", more: object = {}): Promise<Sent> {
      await emit("open");
      const hello = await silo.take("hello");
      await silo.say({ op: "welcome", principal, cluster, ...more });
      return hello;
    },
    /** Breaks the connection, and waits for the client's next attempt. */
    async cut() {
      await emit("close");
      await pass(5000);
    },
  };
  const client = createClient<S>({ url: "http://127.0.0.1/api", WebSocket: Wire, ...options });
  t.after(() => client.close());
  return { client, silo, pass };
}
