// The one WebSocket of a client with live data (the protocol is in cluster/internal/front/doc.go). It connects at its first use, sends
// "hello" with the token, and is online after the silo's "welcome". Each request has an id, which its updates and its answer repeat.
// When the connection is lost, open requests fail with an unknown fate, and the socket tries the next address after a delay. retry.ts
// repeats single requests, and `follow` repeats subscriptions.
//
// A request ends with one `result` or `error`. Before that, a subscription gets `update`s, whose `ack` is the id of a
// write that this update is the first to contain. "stop" cancels a request, and "more" lets an iterator send further
// results. The silo sends "token" to ask for a fresh token, and "bye" before it closes the socket.
//
// An error's "fate" says whether the request has taken effect, and a "transient" error is one after which another attempt
// may succeed (errors.ts). `session` and `login` let retry.ts see that the user or the cluster has changed. The Audience
// (audience.ts) hides the last user's values then.

import { Audience } from "./audience.js";
import type { Json } from "./codec.js";
import { badResponse, disconnected, fromProblem, isTransient, MartinelliError, notify, type Problem, typed } from "./errors.js";
import { addressesOf, type HttpOptions, isRelative, noHost, tokenOf } from "./http.js";
import type { Link, Request, Session, Update } from "./protocol.js";
import type { Carried } from "./read-your-writes.js";
import { backoff, either, onAbort, QuotaRefusals, sleep } from "./retry.js";

/** What the client needs of a WebSocket. */
export interface WebSocketLike {
  addEventListener(type: "open" | "close" | "error", listener: () => void): void;
  addEventListener(type: "message", listener: (event: { data: unknown }) => void): void;
  send(text: string): void;
  close(): void;
}

export interface SocketOptions extends HttpOptions {
  /** Replaces the platform's WebSocket. */
  WebSocket?: (new (url: string) => WebSocketLike) | undefined;
}

/** The state of the client's WebSocket. */
export interface Connection {
  /** "connecting" lasts until the first attempt has ended. While "offline", the client keeps trying. */
  readonly status: "connecting" | "online" | "offline" | "closed";
  /** The principal that the silo has authenticated, while the client is online. */
  readonly principal?: string;
  /** Why the client is offline. The code "Unauthenticated" asks for a new login. */
  readonly error?: MartinelliError;
}

/** Receives a message of a subscription, and the write that this message is the first to contain. */
export type OnUpdate = (update: Update, acknowledged?: Request) => void;

/** A subscription that outlasts connections. */
export interface Subscription {
  /** Is called for each attempt. Its signal aborts when that attempt has ended. */
  begin(during: AbortSignal): Request;
  update: OnUpdate;
  fail(error: MartinelliError): void;
  /** It fails if a quota keeps refusing it. Other subscriptions log that error once, and go on waiting. */
  failsOverQuota?: boolean;
}

type Message =
  | ({ op: "welcome"; sessions?: boolean } & Session)
  | { op: "bye"; error: Problem }
  | { op: "token" | "pong" }
  | { op?: undefined; id: number; result?: Json; error?: Problem; update?: Update; ack?: number; session?: string };

/** A request that was sent, and has not ended. */
interface OpenRequest {
  request: Request;
  onUpdate: OnUpdate | undefined;
  carried: Carried | undefined;
  resolve(result: Json): void;
  reject(error: MartinelliError): void;
}

/** In milliseconds. The client pings after `minHeartbeatTimeout` of silence, and gives up the connection after twice `#patience`. */
const minHeartbeatTimeout = 10_000;
const maxHeartbeatTimeout = 80_000;

/** How many results of an iterator may wait for a slow reader. */
const resultsAhead = 256;

export function closed(): MartinelliError {
  return new MartinelliError({ code: "Closed", message: "The client is closed. Create a new one", fate: "not-run" });
}

/** Keeps one WebSocket open from its first use until `close`, and matches answers with requests. */
export class Socket implements Link {
  /** It stays the same object while principal and cluster stay the same. */
  session: Session | undefined;
  /** Counts the calls of `reconnect`. */
  login = 0;
  connection: Connection = { status: "connecting" };
  readonly audience = new Audience();

  readonly #options: SocketOptions;
  readonly #addresses: string[];
  /** Why there will never be a connection. */
  readonly #unusable: MartinelliError | undefined;
  readonly #open = new Map<number, OpenRequest>();
  readonly #listeners = new Set<() => void>();
  /** The platform's WebSocket, while one is open or opening. */
  #wire: WebSocketLike | undefined;
  #lastSession: Session | undefined;
  /** The silo accepts session tokens. A silo without that support would refuse a request that has one. */
  #takesTokens = false;
  /** The heartbeat while there is a WebSocket, and the delay before the next attempt while there is none. */
  #timer: ReturnType<typeof setTimeout> | undefined;
  /**
   * The heartbeat timeout. It doubles when a new connection falls silent, because a large first value may be on its way. The next pong
   * resets it.
   */
  #patience = minHeartbeatTimeout;
  /** Until when the connection counts as new. The first message after that time sets it to zero. */
  #newUntil = 0;
  #address = 0;
  #failures = 0;
  #lastId = 0;

  constructor(options: SocketOptions) {
    this.#options = options;
    this.#addresses = addressesOf(options);
    if (this.#addresses.some(isRelative)) this.connection = { status: "offline", error: (this.#unusable = noHost()) };
  }

  /** Calls the listener after each change of `connection`. */
  listen(listener: () => void): () => void {
    this.#listeners.add(listener);
    if (this.connection.status === "connecting") this.#connect();
    return () => this.#listeners.delete(listener);
  }

  async ready(signal: AbortSignal): Promise<void> {
    if (this.#refusal()) this.#connect(); // the user may have signed in since
    while (this.connection.status !== "online") {
      await this.#nextChange(signal);
      if (signal.aborted) throw this.connection.error ?? disconnected("not-run");
      const refusal = this.#refusal();
      if (refusal) throw refusal;
    }
  }

  async send(request: Request, signal: AbortSignal, onUpdate?: OnUpdate, id = ++this.#lastId): Promise<Json> {
    if (this.connection.status !== "online" || signal.aborted) throw disconnected("not-run");
    const forget = onAbort(signal, () => this.#stop(id, disconnected("unknown")));
    return new Promise<Json>((resolve, reject) => {
      const carried = this.#takesTokens ? this.#options.session?.carry(this.session?.principal) : undefined;
      this.#open.set(id, { request, onUpdate, carried, resolve, reject });
      // A silo reads only the beginning of a message that is too large, so the id comes first.
      this.#post({ id, ...request, isView: undefined, session: carried?.tokens });
    }).finally(forget);
  }

  async *iterate(request: Request, signal: AbortSignal): AsyncGenerator<Json> {
    const id = ++this.#lastId;
    const results: Json[] = [];
    let wake: (() => void) | undefined;
    const receive = ({ value = null }: Update) => {
      results.push(value);
      wake?.();
    };
    const ended = this.send({ ...request, window: resultsAhead }, signal, receive, id);
    void Promise.allSettled([ended]).then(() => wake?.());
    for (let taken = 1; ; taken++) {
      if (results.length === 0 && this.#open.has(id)) await new Promise<void>((resolve) => (wake = resolve));
      const result = results.shift();
      if (result === undefined) break;
      if (signal.aborted) throw disconnected("unknown");
      yield result;
      const half = resultsAhead / 2;
      // The silo may be `resultsAhead` results ahead of the reader. Give it back half of that window at a time.
      if (taken % half === 0 && this.#open.has(id)) this.#post({ op: "more", id, window: half });
    }
    await ended;
  }

  /** Keeps a subscription up until it is stopped, or fails permanently. */
  follow(subscription: Subscription): () => void {
    if (this.connection.status === "closed") throw closed();
    const stopped = new AbortController();
    this.#follow(subscription, stopped.signal).catch((error: unknown) => {
      const isWanted = !stopped.signal.aborted && this.connection.status !== "closed";
      if (isWanted) notify(() => subscription.fail(typed(error)));
    });
    return () => stopped.abort();
  }

  /** Reconnects with the current token. Later requests are made as the user of that token. */
  reconnect(): void {
    if (this.connection.status === "closed" || this.#unusable) return;
    this.session = undefined;
    this.login++;
    this.#hangUp();
    this.#connect();
    this.#announce({ status: "connecting" }, () => this.audience.asked());
  }

  close(): void {
    if (typeof removeEventListener === "function") removeEventListener("online", this.#connect);
    this.#hangUp();
    this.#announce({ status: "closed" });
  }

  async #follow(subscription: Subscription, signal: AbortSignal): Promise<void> {
    let failures = 0;
    const refusals = new QuotaRefusals();
    const update: OnUpdate = (message, acknowledged) => {
      refusals.reset();
      subscription.update(message, acknowledged);
    };
    while (!signal.aborted) {
      if (this.connection.status !== "online") {
        await this.#nextChange(signal);
        continue;
      }
      const during = new AbortController();
      const startTime = Date.now();
      const error = await this.send(subscription.begin(during.signal), signal, update).then(() => undefined, typed);
      during.abort();
      if (error && !isTransient(error)) throw error;
      if (error && refusals.persist(error)) {
        if (subscription.failsOverQuota) throw error;
        console.error(error);
      }
      if (Date.now() - startTime > minHeartbeatTimeout) failures = 0;
      // After a lost connection, #lose applies the backoff.
      if (error?.code !== "Disconnected") await sleep(backoff(failures++, error), signal);
    }
  }

  async #nextChange(signal: AbortSignal): Promise<void> {
    if (this.connection.status === "closed") throw closed();
    if (this.#unusable) throw this.#unusable;
    let forget: (() => void) | undefined;
    await either(new Promise<void>((resolve) => (forget = this.listen(resolve))), signal).finally(forget);
  }

  /** Returns why the client is offline, if waiting will not help. */
  #refusal(): MartinelliError | undefined {
    const { error } = this.connection;
    return error && !isTransient(error) ? error : undefined;
  }

  readonly #connect = (): void => {
    if (this.#wire || this.#unusable) return;
    if (typeof addEventListener === "function") addEventListener("online", this.#connect);
    let wire: WebSocketLike;
    try {
      const address = this.#addresses[this.#address] ?? "";
      wire = new (this.#options.WebSocket ?? WebSocket)(`${address.replace("http", "ws")}/socket`);
    } catch (cause) {
      this.#lose(disconnected("not-run", cause));
      return;
    }
    this.#wire = wire;
    this.#expectMessage();
    const lose = () => {
      if (this.#wire === wire) this.#lose(disconnected("not-run"));
    };
    wire.addEventListener("open", () => void this.#sendToken(wire, { op: "hello", version: 1 }));
    wire.addEventListener("close", lose);
    wire.addEventListener("error", lose);
    wire.addEventListener("message", ({ data }) => {
      if (this.#wire !== wire) return;
      try {
        this.#receive(wire, JSON.parse(data as string) as Message);
      } catch (cause) {
        this.#lose(badResponse("not-run", cause));
      }
      if (this.#wire === wire) this.#expectMessage();
    });
  };

  async #sendToken(wire: WebSocketLike, message: object): Promise<void> {
    try {
      const token = await tokenOf(this.#options);
      if (this.#wire === wire) this.#post({ ...message, token });
    } catch (cause) {
      if (this.#wire === wire) this.#lose(disconnected("not-run", cause));
    }
  }

  #receive(wire: WebSocketLike, message: Message): void {
    switch (message.op) {
      case "welcome": {
        const { principal, cluster } = message;
        const last = this.#lastSession;
        if (last?.principal !== principal || last.cluster !== cluster) this.#lastSession = { principal, cluster };
        this.session = this.#lastSession;
        this.#takesTokens = message.sessions === true;
        this.#newUntil = Date.now() + minHeartbeatTimeout;
        this.#announce({ status: "online", principal }, () => this.audience.welcomed(principal));
        break;
      }
      case "bye":
        // This error goes to requests that wait for a connection, and so have not run. `#hangUp` fails the open ones as
        // unknown.
        this.#lose(fromProblem({ ...message.error, fate: "not-run", retry: isTransient(fromProblem(message.error)) }));
        break;
      case "token":
        void this.#sendToken(wire, { op: "token" });
        break;
      case "pong":
        this.#patience = minHeartbeatTimeout;
        this.#failures = 0;
        break;
      case undefined:
        this.#answer(message);
    }
  }

  #answer({ id, update, ack = 0, error, result = null, session }: Extract<Message, { id: number }>): void {
    const open = this.#open.get(id);
    if (!open) return;
    if (!error) this.#failures = 0;
    if (update) {
      try {
        open.onUpdate?.(update, this.#open.get(ack)?.request);
      } catch (thrown) {
        this.#stop(id, typed(thrown));
      }
      return;
    }
    this.#open.delete(id);
    open.carried?.answered(session);
    if (error) open.reject(open.carried?.failed(fromProblem(error)) ?? fromProblem(error));
    else open.resolve(result);
  }

  #stop(id: number, error: MartinelliError): void {
    this.#open.get(id)?.reject(error);
    if (this.#open.delete(id)) this.#post({ op: "stop", id });
  }

  /** Restarts the heartbeat, when connecting and after each message: silence leads to a ping, and more silence to `#lose`. */
  #expectMessage(): void {
    if (this.#newUntil && Date.now() >= this.#newUntil) {
      this.#newUntil = 0;
      // A busy connection is never pinged otherwise. The pong comes behind the first values.
      if (this.#patience > minHeartbeatTimeout) this.#post({ op: "ping" });
    }
    this.#schedule(minHeartbeatTimeout, () => {
      const isOnline = this.connection.status === "online";
      if (isOnline) this.#post({ op: "ping" });
      this.#schedule(isOnline ? 2 * this.#patience - minHeartbeatTimeout : minHeartbeatTimeout, () => {
        // A large first value on a slow link looks like silence. It gets more time on the next connection.
        const mayBeSlow = isOnline && (this.#newUntil > 0 || this.#patience > minHeartbeatTimeout);
        if (mayBeSlow) this.#patience = Math.min(2 * this.#patience, maxHeartbeatTimeout);
        this.#lose(disconnected("not-run"));
      });
    });
  }

  /**
   * Gives up the connection, and schedules an attempt at the next address. After an error that is not transient the delay is the longest.
   */
  #lose(error: MartinelliError): void {
    this.#hangUp();
    this.#address = (this.#address + 1) % this.#addresses.length;
    this.#schedule(backoff(isTransient(error) ? this.#failures++ : Infinity, error), this.#connect);
    this.#announce({ status: "offline", error }, () => ["Unauthenticated", "Denied"].includes(error.code) && this.audience.refused());
  }

  #hangUp(): void {
    const wire = this.#wire;
    this.#wire = undefined;
    this.#newUntil = 0;
    clearTimeout(this.#timer);
    wire?.close();
    for (const open of this.#open.values()) open.reject(disconnected("unknown"));
    this.#open.clear();
  }

  #schedule(delay: number, act: () => void): void {
    clearTimeout(this.#timer);
    this.#timer = setTimeout(act, delay);
  }

  #post(message: object): void {
    this.#wire?.send(JSON.stringify(message));
  }

  /**
   * Sets `connection`, and calls the listeners. `first` updates the audience before that, so no listener sees a value of the last
   * user.
   */
  #announce(connection: Connection, first?: () => unknown): void {
    this.connection = connection;
    first?.();
    for (const listener of [...this.#listeners]) notify(listener);
  }
}
