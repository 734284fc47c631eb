// The default Store (store.ts). It is "thin" because it keeps no replica: reads, watches and writes go to a silo over the socket. Each
// watch shows the client's unfinished writes as layers on top of the silo's value (optimistic.ts).
//
// Writes of the same "part" of a variable (an element, a key, or the whole value) are sent one after another, and others in parallel.
// An assignment that still waits is replaced by a later one that overwrites it.
//
// A silo makes the writes of one socket in order, but a retry could pass a later write. That is why writes of one part
// wait for each other. The silo marks the first update that contains a write as `acknowledged`, and the watch drops the
// layer in that step. A layer's `patch` has the elements or keys that the write changes, and is empty for other
// variables. `inDoubt` says that an attempt has ended without an answer. `perform` (retry.ts) sends and repeats the request.

import { Pacer, Semaphore } from "./bursts.js";
import type { Json } from "./codec.js";
import type { MartinelliError } from "./errors.js";
import { type Layer, OptimisticValue, patchOf } from "./optimistic.js";
import { type Change, isPage, type Request, requestFor, type Session, writeOf } from "./protocol.js";
import { type CallOptions, onAbort, perform } from "./retry.js";
import type { Socket } from "./socket.js";
import { type Source, type Store, writePolicy } from "./store.js";

/** A write that has not ended, with the session and the login in which it was made. */
interface Write extends Layer {
  request: Request;
  session: Session | undefined;
  login: number;
  /** The value of `Audience.turn` when the write was made. After a change of the user, new watches do not show the write. */
  turn: number;
  /** A later write may replace this one: it still waits for an earlier write, and has no signal or key of its own. */
  isReplaceable: boolean;
  done: Promise<void>;
}

interface Watch {
  value: OptimisticValue;
  show(): void;
}

/** The unfinished writes and the watches of one variable or view. */
interface Activity {
  writes: Map<Request, Write>;
  last?: Write;
  /** Resolves, for each part, when all its writes so far have ended. */
  busy: Map<string, Promise<void>>;
  watches: Set<Watch>;
}

/** A silo refuses more than 1,024 open requests of a socket. Writes leave most of them to calls and watches. */
const maxOpenWrites = 256;

/** The only part of a register, a flag or a counter. No element has this identity. */
const wholeValue = "";

/**
 * Names the parts of a variable that a write changes. Writes of one part keep their order, so that a retry overtakes
 * none. A take has no part, so no later write waits for it.
 */
function partsOf({ change, patch }: Layer): string[] {
  return patch.size > 0 || change.take !== undefined ? [...patch.keys()] : [wholeValue];
}

/**
 * Names the parts whose earlier writes must end first. Increments wait for nothing. A take (a subtraction from a bounded counter)
 * waits for earlier increments, because it may need them.
 */
function awaitedBy(layer: Layer): string[] {
  if (layer.change.increment !== undefined) return [];
  return layer.change.take === undefined ? partsOf(layer) : [wholeValue];
}

/** Makes later writes of a part wait for `done` too. A write that is cancelled may end before those in front of it. */
function occupy({ busy }: Activity, part: string, done: Promise<void>): void {
  const free = Promise.allSettled([busy.get(part), done]).then(() => {
    if (busy.get(part) === free) busy.delete(part);
  });
  busy.set(part, free);
}

/** Names what a write of a single key assigns: the whole value, or certain fields. It is undefined for any other write. */
function assignedBy({ put, update }: Change): string | undefined {
  if (update?.length === 1) return JSON.stringify(Object.keys(update[0]?.value as object));
  return put?.length === 1 ? "whole" : undefined;
}

/** Reports whether the later write assigns exactly the same parts as the earlier write. */
function overwrites(later: Layer, earlier: Layer): boolean {
  if (later.change.set !== undefined) return true;
  const assigned = assignedBy(later.change);
  return assigned !== undefined && assigned === assignedBy(earlier.change) && partsOf(later).every((key) => earlier.patch.has(key));
}

/** Compares by identity, and two arrays by the identities of their elements. */
export function same(a: Json, b: Json | undefined): boolean {
  if (!Array.isArray(a) || !Array.isArray(b)) return a === b;
  return a.length === b.length && a.every((element, i) => element === b[i]);
}

/** The store without a replica: silos send values and changes, and writes show at once. */
export class ThinStore implements Store {
  readonly #socket: Socket;
  readonly #timeout: number | undefined;
  readonly #activities = new Map<string, Activity>();
  readonly #openWrites = new Semaphore(maxOpenWrites);

  constructor(socket: Socket, timeout?: number) {
    this.#timeout = timeout;
    this.#socket = socket;
  }

  /** The offline store needs the socket for files, which do not go through a Store. */
  get socket(): Socket {
    return this.#socket;
  }

  read({ target }: Source, options?: CallOptions): Promise<Json> {
    return perform(this.#socket, requestFor("read", target), { ...options, repeatable: true });
  }

  watch(source: Source, onValue: (whole: Json) => void, onError: (error: MartinelliError) => void): () => void {
    const activity = this.#activityOf(source);
    const value = new OptimisticValue(source);
    let shown: Json | undefined;
    const pacer = new Pacer(() => {
      const whole = value.show();
      if (whole === undefined || same(whole, shown)) return;
      shown = whole;
      onValue(whole);
    });
    const show = () => pacer.request(activity.writes.size);
    const watch = { value, show };
    const unfollow = this.#socket.follow({
      begin(during) {
        onAbort(during, () => value.interrupt());
        return requestFor("watch", source.target);
      },
      update(update, acknowledged) {
        value.receive(update, acknowledged && activity.writes.get(acknowledged));
        show();
      },
      fail(error) {
        stop();
        onError(error);
      },
      failsOverQuota: isPage(source.target),
    });
    const stop = () => {
      unfollow();
      pacer.cancel();
      if (activity.watches.delete(watch)) this.#release(source, activity);
    };
    for (const write of activity.writes.values()) if (write.turn === this.#socket.audience.turn) value.add(write);
    activity.watches.add(watch);
    return stop;
  }

  write(source: Source, change: Change, options: CallOptions = {}): Promise<void> {
    const layer = { change, patch: patchOf(source, change), inDoubt: false };
    const activity = this.#activityOf(source);
    const isPlain = !options.signal && !options.idempotencyKey;
    let write = activity.last;
    const isSameUser = write?.login === this.#socket.login && write.session === this.#socket.session;
    if (isPlain && isSameUser && write?.isReplaceable && overwrites(layer, write)) {
      // Otherwise a slider would queue a round trip for each of its positions. The waiting write and its layer take the
      // new change in place, and both callers get the same promise.
      Object.assign(write, layer).request.body = change;
    } else {
      write = this.#begin(source, activity, layer, { ...options, timeout: options.timeout ?? this.#timeout });
      write.isReplaceable &&= isPlain;
    }
    for (const watch of activity.watches) watch.show();
    return write.done;
  }

  close(): void {
    this.#socket.close();
  }

  /** Shows a new write in the watches, and sends it when the earlier writes of its parts have ended and `#openWrites` admits it. */
  #begin(source: Source, activity: Activity, layer: Layer, options: CallOptions): Write {
    const request = writeOf(source.target, layer.change);
    const before = awaitedBy(layer).flatMap((part) => activity.busy.get(part) ?? []);
    // `perform` sends nothing before this promise resolves. It has nothing to do with `Write.turn`.
    const turn: Promise<void> = Promise.allSettled(before).then(async () => {
      await this.#openWrites.enter(done);
      write.isReplaceable = false;
    });
    const onDoubt = () => {
      write.inDoubt = true;
    };
    const settle = (succeeded: boolean) => {
      write.isReplaceable = false;
      activity.writes.delete(request);
      this.#release(source, activity);
      for (const watch of activity.watches) watch.value.settle(write, succeeded);
      for (const watch of activity.watches) watch.show();
    };
    const done = perform(this.#socket, request, { ...writePolicy(layer.change, options), turn, onDoubt }).then(
      () => settle(true),
      (error: unknown) => {
        settle(false);
        throw error;
      },
    );
    const { session, login, audience } = this.#socket;
    const write: Write = { ...layer, request, session, login, turn: audience.turn, isReplaceable: before.length > 0, done };
    activity.writes.set(request, write);
    activity.last = write;
    for (const part of partsOf(layer)) occupy(activity, part, done);
    for (const watch of activity.watches) watch.value.add(write);
    return write;
  }

  #activityOf({ target }: Source): Activity {
    const id = JSON.stringify(target);
    const activity: Activity = this.#activities.get(id) ?? { writes: new Map(), busy: new Map(), watches: new Set() };
    this.#activities.set(id, activity);
    return activity;
  }

  #release({ target }: Source, { writes, watches }: Activity): void {
    if (writes.size === 0 && watches.size === 0) this.#activities.delete(JSON.stringify(target));
  }
}
