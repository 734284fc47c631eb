// The requests that both clients have: calls of grains, single reads, writes, sagas and publishing. `callsOver` turns the references
// of generated code (schema.ts) into Requests, and `perform` (retry.ts) sends and repeats those over a Link, which is HTTP or the
// socket. `createHttpClient` uses HTTP alone. `createClient` (client.ts) adds its socket and its Store, which then does the reads and
// writes of variables. An error's "fate" says whether the request has taken effect: see errors.ts.

import type { Json } from "./codec.js";
import { MartinelliError, typed } from "./errors.js";
import { httpLink, type HttpOptions } from "./http.js";
import { type Link, type Request, requestFor, writeOf } from "./protocol.js";
import { type CallOptions, eventKeyLifetime, iterate, perform, type Policy } from "./retry.js";
import type { Family, GrainRef, Method, SagaRef, StreamRef } from "./schema.js";
import { type Store, writePolicy } from "./store.js";
import type { LiveRef, VariableRef } from "./variables.js";

/** The status of a saga run. Times are in RFC 3339. */
export type SagaStatus = {
  id: string;
  version: number;
  phase: "running" | "compensating" | "completed" | "compensated" | "abandoned";
  /** The step that is made or compensated next. */
  step?: string;
  /** The step waits for its signal. */
  awaits?: boolean;
  /** The round of the step, from 1, if it is inside a loop. */
  round?: number;
  /** The step has failed, and the run waits to be repaired or resumed. */
  paused?: boolean;
  /** The run waits for its turn at a rate or concurrency limit. */
  queued?: boolean;
  /** The number of child runs that are running. */
  children?: number;
  /** How often the step has failed, and its last error. */
  tries?: number;
  problem?: string;
  /** Five attempts or more have failed, the run is paused, or the silo's build cannot go on with the run. */
  stuck: boolean;
  /** The run can no longer be cancelled. */
  reached_pivot?: boolean;
  /** Why the run does not complete. */
  cause?: string;
  /** The steps of an abandoned run whose compensations were left out. */
  uncompensated?: string[];
  started: string;
  ended?: string;
  wakes?: string;
};

/** One run of a saga. All its methods are safe to repeat. */
export interface SagaRun<D, S> {
  /** Stores the run. If the id is taken, it succeeds and ignores the data. */
  start(data: D): Promise<void>;
  /** Starts the run with the data `start` and waits for it, in one request. */
  // eslint-disable-next-line @typescript-eslint/unified-signatures -- with one signature, `wait` would no longer fit an event handler
  wait(options: { start: D }): Promise<D>;
  /** Returns the data when the run has completed. If it has failed, the error has a `step` and a `reason`. There is no default timeout. */
  wait(): Promise<D>;
  status(): Promise<SagaStatus>;
  /** Returns the data after the last step. */
  data(): Promise<D>;
  /** A signal that is awaited inside a loop must name its `round`, or fails with "WrongRound". */
  signal<N extends keyof S & string>(name: N, value: S[N], options?: { round?: number | undefined }): Promise<void>;
  /** Fails the run, so that it is compensated. */
  cancel(): Promise<void>;
  /** Tries a failed step again now, also if the run is paused. */
  resume(): Promise<void>;
  /** Finishes the run at once, without its compensations. */
  abandon(): Promise<void>;
}

/** The outcome of a transaction. */
export type Outcome = "committed" | "aborted" | "forgotten";

/** A client without live data. Its promises reject with a {@link MartinelliError}. */
export interface HttpClient {
  /** Returns the methods of a grain. */
  grain<I>(ref: GrainRef<I>, options?: CallOptions): I;
  /** Reads a variable, a view or a page once. */
  get<T>(ref: LiveRef<T>, options?: Omit<CallOptions, "idempotencyKey">): Promise<T>;
  /** Asks the silos for the keys of a family whose variables hold something. */
  keys<K>(family: Family<K, LiveRef<unknown>>, options?: Omit<CallOptions, "idempotencyKey">): Promise<K[]>;
  /** Returns the methods that change a variable. */
  variable<W>(ref: VariableRef<unknown, W>, options?: CallOptions): W;
  /** Returns the methods of a saga's run. */
  saga<D, S>(ref: SagaRef<D, S>, options?: Omit<CallOptions, "idempotencyKey">): SagaRun<D, S>;
  /** Appends an event to a stream. */
  publish<E>(ref: StreamRef<E>, event: NoInfer<E>, options?: CallOptions): Promise<void>;
  /** Finds out whether the transaction of an error that has an `id` has committed. */
  outcome(id: string, options?: Omit<CallOptions, "idempotencyKey">): Promise<Outcome>;
  readonly [settingsKey]?: HttpOptions;
}

/** The property under which a client keeps its settings, for the other entry points of this package. */
export const settingsKey = Symbol();

/** Runs an encoder, and reports its exception as a request that was not sent. */
function encoded<T>(encode: () => T): T {
  try {
    return encode();
  } catch (cause) {
    throw new MartinelliError({ code: "NotSent", message: `The request was not sent: ${String(cause)}`, fate: "not-run", cause });
  }
}

async function decoded<T>(answer: Promise<Json>, decode: (json: Json) => T): Promise<T> {
  try {
    return decode(await answer);
  } catch (error) {
    throw typed(error);
  }
}

/** Ties requests by HTTP to the socket's session. Otherwise a retry could carry the next user's token, or outlive the client. */
function inSessionOf(socket: Link, http: Link): Link {
  return {
    ...http,
    ready: async (signal) => socket.ready?.(signal),
    get session() {
      return socket.session;
    },
    get login() {
      return socket.login;
    },
  };
}

/** Builds the methods that both clients have. Without `socket` and `store`, all requests go over HTTP. */
export function callsOver(settings: HttpOptions, socket?: Link, store?: Store): HttpClient {
  const http = socket ? inSessionOf(socket, httpLink(settings, socket)) : httpLink(settings);
  // Silos keep idempotency keys for a day if they came by HTTP, and for minutes if by a socket. A key that the caller has chosen
  // may come again much later, so its request goes by HTTP.
  const hasOwnKey = (options?: CallOptions) => typeof options?.idempotencyKey === "string";
  const timed = (policy?: Policy): Policy => ({ ...policy, timeout: policy?.timeout ?? settings.timeout });
  const send = (request: Request, policy: Policy) => perform(socket && !hasOwnKey(policy) ? socket : http, request, timed(policy));

  // Returns the function for one method of a grain. A `repeatable` method is read-only or idempotent, so it needs no
  // key.
  function bind(target: Partial<Request>, method: Method, options?: CallOptions): (...args: unknown[]) => unknown {
    const policy = { ...options, repeatable: method.repeatable };
    const decode = (json: Json) => method.result?.decode(json);
    const requestOf = (args: unknown[]): Request => {
      const fields = encoded(() => Object.entries(method.params).map(([name, codec], i) => [name, codec.encode(args[i])] as const));
      return { ...target, op: "call", method: method.name, body: Object.fromEntries(fields) };
    };
    if (!method.iterator) return async (...args) => decoded(send(requestOf(args), policy), decode);
    return (...args) => ({ [Symbol.asyncIterator]: () => iterate(socket ?? http, requestOf(args), policy, decode) });
  }

  return {
    [settingsKey]: settings,

    grain<I>({ kind, target }: GrainRef<I>, options?: CallOptions) {
      return Object.fromEntries(Object.entries<Method>(kind.methods()).map(([name, method]) => [name, bind(target, method, options)])) as I;
    },

    get(ref, options) {
      const whole = store?.read(ref, timed(options)) ?? send(requestFor("read", ref.target), { ...options, repeatable: true });
      return decoded(whole, ref.decode);
    },

    keys({ single, keys }, options) {
      const texts = send({ op: "keys", name: single.target.name }, { ...options, repeatable: true });
      return decoded(texts, (all) => (all as Json[]).map((text) => keys.decode(text)));
    },

    variable: (ref, options) =>
      ref.writer(async (encode) => {
        const body = encoded(encode);
        if (store && !hasOwnKey(options)) return store.write(ref, body, options);
        // This write bypasses the store. It must not overtake the writes that wait in the store. `drain` resolves when
        // the silos have those, and `perform` sends nothing before `turn` resolves.
        const turn = options?.idempotencyKey ? store?.drain?.(timed(options)) : undefined;
        await send(writeOf(ref.target, body), { ...writePolicy(body, options), turn });
      }),

    saga<D, S>({ target, data, signals }: SagaRef<D, S>, options?: CallOptions): SagaRun<D, S> {
      const policy = { ...options, repeatable: true };
      const ask = (method: string, timeout = policy.timeout) => send({ ...target, op: "saga", method }, { ...policy, timeout });
      const post = async (method: string, encode?: () => Json, signal?: string, round?: number) =>
        send({ ...target, op: "saga", method, signal, round, body: encode && encoded(encode) }, policy);
      const tell = async (...args: Parameters<typeof post>) => {
        await post(...args);
      };
      const result = () => ask("result", policy.timeout ?? Infinity);
      // The start is repeated only within the client's timeout. Much later the run may be forgotten, and would start again.
      const startAndWait = (value: D) =>
        post("startAndWait", () => data.encode(value)).catch((error: unknown) => {
          const { code, fate } = typed(error);
          if (code === "Timeout" && fate === "unknown" && policy.timeout === undefined) return result();
          throw error;
        });
      const decode = (json: Json) => data.decode(json);
      return {
        start: (value) => tell("start", () => data.encode(value)),
        wait: (first?: { start: D }) => decoded(first?.start === undefined ? result() : startAndWait(first.start), decode),
        status: () => ask("status") as Promise<SagaStatus>,
        data: () => decoded(ask("data"), decode),
        signal: (name, value, loop) => tell("signal", () => signals[name].encode(value), name, loop?.round),
        cancel: () => tell("cancel"),
        resume: () => tell("resume"),
        abandon: () => tell("abandon"),
      };
    },

    async publish(ref, event, options) {
      const body = encoded(() => ref.event.encode(event));
      const idempotencyKey = options?.idempotencyKey ?? true;
      await send({ ...ref.target, op: "publish", body }, { ...options, idempotencyKey, keyLifetime: eventKeyLifetime });
    },

    outcome: (key, options) => send({ op: "outcome", key }, { ...options, repeatable: true }) as Promise<Outcome>,
  };
}

/** Creates a client that makes one HTTP request for each call. It holds no connection, so it suits scripts and server rendering. */
export function createHttpClient(options: HttpOptions): HttpClient {
  return callsOver(options);
}
