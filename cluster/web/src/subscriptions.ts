// `client.subscribe` and `client.observe`. Both build on `Socket.follow`, which sends their request again on each connection.

import { isTransient, MartinelliError, notify } from "./errors.js";
import { backoff, sessionChanged, sleep } from "./retry.js";
import type { Method, Observer, ObserverRef, StreamRef } from "./schema.js";
import type { Socket } from "./socket.js";

/** Receives the error that ends a subscription. Without one, the error goes to the console. */
export type OnError = (error: MartinelliError) => void;

export const logError: OnError = (error) => console.error(error);

/** An event of a stream. */
export interface StreamEvent<E> {
  readonly value: E;
  /** Positions grow, with gaps. */
  readonly position: bigint;
  readonly time: Date;
}

export interface SubscribeOptions {
  /** Where reading begins. The default is "now", which is when the subscription reaches a silo. */
  after?: bigint | "start" | "now" | undefined;
  onError?: OnError | undefined;
}

/** Reads the events of a stream. After a lost connection it goes on behind the last position that it has received. */
export function subscribe<E>(
  socket: Socket,
  ref: StreamRef<E>,
  onEvent: (event: StreamEvent<E>) => void,
  options: SubscribeOptions = {},
): () => void {
  let after = String(options.after ?? "now");
  let cluster: string | undefined;
  return socket.follow({
    begin() {
      // A position means nothing in another cluster.
      cluster ??= socket.session?.cluster;
      if (cluster !== socket.session?.cluster) throw sessionChanged();
      return { ...ref.target, op: "events", after };
    },
    update({ value, at = after, time = "" }) {
      after = at;
      if (value === undefined) return;
      const event = { value: ref.event.decode(value), position: BigInt(at), time: new Date(time) };
      notify(() => onEvent(event));
    },
    fail: options.onError ?? logError,
  });
}

export interface ObserveOptions<I> {
  /** Hands the reference to a grain. It is called again for each connection, so it must be safe to repeat. */
  register: (ref: ObserverRef<I>) => Promise<unknown>;
  /** The milliseconds after which `register` is called again. Keep it below the time for which the grain keeps observers. The default is 30,000. */
  renew?: number | undefined;
  /** Receives the error that ends the observer. It may be one that `register` has thrown. */
  onError?: ((error: unknown) => void) | undefined;
}

/**
 * Lets grains call `handlers`. On each connection the silo first sends a new reference to the observer, which `register` hands to a
 * grain again and again. The later updates are the calls.
 */
export function observe<I>(socket: Socket, kind: Observer<I>, handlers: I, options: ObserveOptions<I>): () => void {
  const { register, renew = 30_000, onError = console.error } = options;
  const methods = Object.entries<Method>(kind.methods());
  let connected: AbortSignal;

  async function stayRegistered(ref: ObserverRef<I>, during: AbortSignal): Promise<void> {
    let failures = 0;
    while (!during.aborted) {
      try {
        await register(ref);
        failures = 0;
      } catch (error) {
        const isTemporary = error instanceof MartinelliError && (isTransient(error) || error.code === "Timeout");
        if (!isTemporary) throw error;
        failures++;
      }
      await sleep(failures ? backoff(failures) : renew, during);
    }
  }

  const stop = socket.follow({
    begin(during) {
      connected = during;
      return { op: "observe", name: kind.name };
    },
    update({ ref, method, args }) {
      if (ref !== undefined) {
        const during = connected;
        stayRegistered({ ref }, during).catch((error: unknown) => {
          if (during.aborted) return; // the next connection brings another reference
          stop();
          onError(error);
        });
      }
      const called = methods.find(([, { name }]) => name === method);
      if (!called) return; // a later build may have more methods
      const [name, { params }] = called;
      const values = Object.entries(params).map(([param, codec]) => codec.decode(args?.[param] ?? null));
      notify(() => (handlers as Record<string, (...values: unknown[]) => void>)[name]?.(...values));
    },
    fail: onError,
  });
  return stop;
}
