// The entry point `@martinelli/client/presence`. A room is a grain in which each member shows one short-lived value, such as a caret,
// to the others. This is a member, like `Member` of the Go package grains/presence. While the client is online it runs two loops: one
// sends its value after each change and as a heartbeat, and one long-polls the room for the values of the others. It needs only calls
// of grains, so a page without presence contains none of this code.
import type { Client } from "./client.js";
import { type Json, json } from "./codec.js";
import { isTransient, type MartinelliError, notify, typed } from "./errors.js";
import { sleep } from "./retry.js";
import type { PresenceRef } from "./schema.js";
import { logError, type OnError } from "./subscriptions.js";

export type { PresenceRef };

/** Another member of the room, with the value that it shows. */
export interface Peer<V> {
  /** It stays the same from `enter` to `leave`. A principal with two tabs is two peers. */
  readonly id: string;
  /** The member's principal, which the silos set. */
  readonly principal: string;
  readonly value: V;
}

/** This client's membership of a room, from `enter` to `leave`. */
export interface Presence<V> {
  /** The other members' values, ordered by id. The list is empty without a connection. Unchanged peers stay the same objects. */
  readonly others: readonly Peer<V>[];
  /**
   * Replaces this member's value, or hides it if the value is null. It does not wait, and only the newest value is sent, so you can call it
   * at each move.
   */
  set(value: V | null): void;
  /** Reports each later change of `others`, until the returned function is called. */
  onOthers(listener: (others: readonly Peer<V>[]) => void): () => void;
  /** Removes this member's value, and leaves the room. */
  leave(): void;
}

export interface PresenceOptions {
  /** Receives a refusal, once while it lasts. The member keeps trying. The default is the console. */
  onError?: OnError | undefined;
}

/** The room's answer to `watch`: the changes after a version, or with `whole` all peers. */
type News = { version: Json; whole: boolean; peers: Peer<Json>[]; gone: string[] };

/**
 * The methods of the room's grain. `number` grows with each call of the member, so that a late call undoes nothing.
 * `watch` waits for a change after the version `after`.
 */
interface Room {
  show(member: string, number: number, value: Json): Promise<void>;
  hide(member: string, number: number): Promise<void>;
  watch(member: string, after: Json): Promise<News>;
}

const methods = () => ({
  show: { name: "Show", params: { member: json, number: json, value: json } },
  hide: { name: "Hide", params: { member: json, number: json } },
  watch: { name: "Watch", params: { member: json, after: json }, result: json },
});

// These intervals are in milliseconds, and match those in Go.
const pace = 50;
const retryDelay = 1000;
const heartbeat = 5000;
const lease = 15_000;

const isTemporary = (error: MartinelliError) => isTransient(error) || error.code === "Timeout";

class Member<V> implements Presence<V> {
  others: readonly Peer<V>[] = [];

  readonly #client: Client;
  readonly #ref: PresenceRef<V>;
  readonly #onError: OnError;
  readonly #id = crypto.getRandomValues(new Uint32Array(4)).join("-");
  readonly #listeners = new Set<(others: readonly Peer<V>[]) => void>();
  readonly #unlisten: () => void;
  #connected = new AbortController();
  /** It aborts when the value must be sent again, because the room may lack it. */
  #due = new AbortController();
  #value: Json = null;
  #number = 0;
  /** The room may have a value of this member, so there is something to hide. */
  #mayShow = false;
  #hasLeft = false;

  constructor(client: Client, ref: PresenceRef<V>, onError: OnError) {
    this.#client = client;
    this.#ref = ref;
    this.#onError = onError;
    this.#unlisten = client.onConnection(() => this.#restart());
    if (typeof addEventListener === "function") addEventListener("pagehide", this.#hideValue);
    this.#restart();
  }

  set(value: V | null): void {
    this.#value = value === null ? null : this.#ref.value.encode(value);
    this.#due.abort();
  }

  onOthers(listener: (others: readonly Peer<V>[]) => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  leave(): void {
    if (this.#hasLeft) return;
    this.#hasLeft = true;
    this.#unlisten();
    if (typeof removeEventListener === "function") removeEventListener("pagehide", this.#hideValue);
    this.#restart();
    this.#hideValue();
  }

  /** Takes the value out of the room. If the call is lost, the value expires. A page that comes back sends it again. */
  readonly #hideValue = () => void this.#send(null).catch(() => undefined);

  /** Ends both loops, and starts them again if the client is online. */
  #restart(): void {
    this.#connected.abort();
    this.#due.abort();
    const { signal } = (this.#connected = new AbortController());
    this.#setOthers([]);
    const { status } = this.#client.connection;
    if (status === "closed") this.leave();
    if (status !== "online" || this.#hasLeft) return;
    void this.#keepShowing(signal);
    void this.#keepWatching(signal);
  }

  #room(timeout: number, signal?: AbortSignal): Room {
    const { name, key = "" } = this.#ref.target;
    return this.#client.grain<Room>({ kind: { name, methods }, key, target: { name, key } }, { signal, timeout });
  }

  async #send(value: Json, signal?: AbortSignal): Promise<void> {
    const number = ++this.#number;
    if (value !== null) {
      this.#mayShow = true;
      await this.#room(heartbeat, signal).show(this.#id, number, value);
    } else if (this.#mayShow) {
      await this.#room(heartbeat, signal).hide(this.#id, number);
      if (number === this.#number) this.#mayShow = false;
    }
  }

  /** Repeats a step while the connection lasts. After a failure, `failed` gets the time until the next attempt, and waits. */
  async #repeat(signal: AbortSignal, step: () => Promise<void>, failed: (pause: number) => Promise<void>): Promise<void> {
    const isOver = () => signal.aborted;
    let reported: string | undefined;
    while (!isOver()) {
      const error = await step().then(() => undefined, typed);
      if (isOver()) return;
      if (error && !isTemporary(error) && error.code !== reported) notify(() => this.#onError(error));
      reported = error?.code;
      if (error) await failed(isTemporary(error) ? retryDelay : heartbeat);
    }
  }

  #keepShowing(signal: AbortSignal): Promise<void> {
    const rest = async (pause: number) => {
      await Promise.all([sleep(pace, signal), sleep(pause, this.#due.signal)]);
    };
    const step = async () => {
      this.#due = new AbortController();
      await this.#send(this.#value, signal);
      await rest(heartbeat);
    };
    return this.#repeat(signal, step, rest);
  }

  #keepWatching(signal: AbortSignal): Promise<void> {
    let after: Json = 0;
    const step = async () => {
      const news = await this.#room(lease, signal).watch(this.#id, after);
      signal.throwIfAborted();
      after = news.version;
      if (news.whole) this.#due.abort(); // The room may be a new activation.
      this.#apply(news);
      await sleep(pace, signal);
    };
    return this.#repeat(signal, step, (pause) => {
      after = 0;
      this.#setOthers([]);
      return sleep(pause, signal);
    });
  }

  #apply({ whole, peers, gone }: News): void {
    const all = new Map(whole ? [] : this.others.map((peer) => [peer.id, peer]));
    for (const id of gone) all.delete(id);
    for (const peer of peers) all.set(peer.id, { ...peer, value: this.#ref.value.decode(peer.value) });
    this.#setOthers([...all.values()].sort((a, b) => (a.id < b.id ? -1 : 1)));
  }

  #setOthers(others: Peer<V>[]): void {
    if (others.length === this.others.length && others.every((peer, i) => peer === this.others[i])) return;
    this.others = others;
    for (const listener of [...this.#listeners]) notify(() => listener(this.others));
  }
}

/** Joins a room. The member shows nothing until `set`, and resumes automatically after a lost connection. */
export function enter<V>(client: Client, room: PresenceRef<V>, { onError = logError }: PresenceOptions = {}): Presence<V> {
  return new Member(client, room, onError);
}
