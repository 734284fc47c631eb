// The state behind an open text or list. Applications use "handles" (shared.ts), and all handles of a variable share one Document.
//
// A Feed (feed.ts) brings the deltas of others, from a silo or from the node (the edge node in the browser). A local edit is made in a
// Draft (draft.ts), shows at once, and goes to the Outbox (outbox.ts), which saves it. Both kinds are joined into the Replica
// (replica.ts). That yields a "trace": the splices by which the visible value has changed, which the handles get.
//
// The replica is always the join of `#log` and the outbox's unsaved writes. A saved write moves from the outbox to the
// log, and a refused one just leaves. Ids of insertions belong to a "writer", and a "seed" is the secret that lets this
// page use them. Each whole state brings a new seed, and the document keeps the first. A delta's `places` are the
// positions of its new ids. An "orphan" is an unsaved write that builds on ids which the replica has lost.

import type { Json } from "../codec.js";
import { type MartinelliError, notify } from "../errors.js";
import { closed } from "../socket.js";
import { type Batch, type Delta, merged } from "./delta.js";
import { Draft, type IdSource } from "./draft.js";
import { Feed, type Reader, type Routes } from "./feed.js";
import { joinGroup } from "./group.js";
import { History } from "./history.js";
import { type Author, Outbox, type Write } from "./outbox.js";
import { Replica, type Trace } from "./replica.js";

/** Why a text or a list has changed. "remote" includes edits that were refused and are rolled back. */
export type Cause = "edit" | "undo" | "redo" | "remote";

/** The event that a document sends to its handles. If both fields are missing, only its status has changed. */
export interface News {
  change?: { trace: Trace; cause: Cause; origin?: unknown };
  refusal?: { error: MartinelliError; values: Json[] };
}

/** The log is compacted when it has more deltas than this, and later for a long document. */
const minLogLength = 256;

/**
 * One text or list that a client has open. It shows the join of what it has received and of its unsaved writes.
 *
 * A join cannot be undone. So after a refusal, and for each whole state, it builds a new replica and reports the difference.
 */
export class Document implements Reader, Author {
  readonly history = new History();
  readonly outbox: Outbox;
  readonly #routes: Routes;
  readonly #feed: Feed;
  readonly #life = new AbortController();
  readonly #listeners = new Set<(news: News) => void>();
  /** The calls of listeners that `#tell` is working through. */
  readonly #queuedCalls: (() => void)[] = [];
  /** All deltas that were received or saved: everything but the unsaved writes. A new replica is built from them. */
  #log: Delta[] = [];
  /** Generates the ids of this page's insertions. It comes with the first whole state. */
  #idSource: IdSource | undefined;
  /** Replaces `#idSource` for edits that go to a node with friends (other users' browsers), who may see this seed. */
  #sharedIdSource: IdSource | undefined;
  replica: Replica;
  /** Grows with each change that shows. */
  version = 0;
  /** Why the document has ended. */
  error: MartinelliError | undefined;
  readonly ended = this.#life.signal;

  constructor(routes: Routes, isText: boolean) {
    this.#routes = routes;
    this.replica = new Replica(isText);
    this.outbox = new Outbox(routes, this, this.ended);
    this.#feed = new Feed(routes, this, this.ended);
    this.#feed.start();
  }

  get isLoaded(): boolean {
    return this.#idSource !== undefined;
  }

  /** The document lasts while it has a listener or an unsaved write. */
  listen(listener: (news: News) => void): () => void {
    this.#listeners.add(listener);
    return () => {
      this.#listeners.delete(listener);
      // React unmounts one component before it mounts the next, which may want the same document.
      queueMicrotask(() => this.#tidy());
    };
  }

  /** Makes one change, and returns false if it was empty. `make` must not throw once it has used the draft. */
  change(cause: Cause, make: (draft: Draft) => void, origin?: unknown): boolean {
    if (this.error || !this.#idSource) throw this.error ?? closed();
    const idSource = (this.outbox.node && this.#sharedIdSource) ?? this.#idSource;
    const draft = new Draft(this.replica, idSource);
    make(draft);
    if (draft.deltas.length === 0) {
      if (cause !== "edit") this.#tell({}); // The history may have lost steps.
      return false;
    }
    const write = { change: { seed: idSource.seed, delta: merged(draft.deltas) }, idSource, needsNode: idSource === this.#sharedIdSource };
    // Inside `together` (group.ts), the group saves the edit, all or none with its other changes.
    const group = joinGroup(this.#routes, write.change);
    if (group) this.outbox.addGrouped(write, group);
    // An edit that inserts is never divided: a replacement in pieces could delete although its insertion is refused.
    else if (cause === "edit" && write.change.delta.places.length > 0) this.outbox.add(write);
    else this.outbox.addDivisible(write);
    this.#tell({ change: { trace: draft.trace, cause, origin } });
    return true;
  }

  /**
   * Takes a batch from the feed. A whole state (one with a seed) replaces the log, unless it may be older than what shows. Other
   * deltas are joined.
   */
  receive({ deltas, seed, writer, shared }: Batch, mayBeOlder: boolean): void {
    this.#sharedIdSource ??= shared && { ...shared, last: 0 };
    let trace: Trace = [];
    if (seed && writer && !(mayBeOlder && this.#idSource)) {
      this.#log = deltas;
      trace = this.#rebuild();
      this.#idSource ??= { seed, writer, last: 0 };
    } else {
      for (const delta of deltas) {
        this.#log.push(delta);
        this.replica.join(delta, trace);
      }
      // Two deltas give one id different meanings. Only a new whole state tells which counts.
      if (this.replica.isContradicted && !mayBeOlder) this.#feed.restart();
      this.#shortenLog();
    }
    this.#tell({ change: { trace, cause: "remote" } });
    // The node has a copy now, so it can take the writes that wait for a silo.
    if (seed && this.#routes.source === "node") this.outbox.handOver();
  }

  /**
   * Returns the deltas that the feed may report to a silo as already received. Only texts resume in that way, and lists get the whole
   * state.
   */
  known(): readonly Delta[] | undefined {
    return this.isLoaded && this.replica.isText && !this.replica.isContradicted ? this.#log : undefined;
  }

  fail(error: MartinelliError): void {
    if (this.error) return;
    this.error = error;
    this.#life.abort();
    this.outbox.refuse(this.outbox.direct(), error);
    this.#tell({});
  }

  stored(): Promise<unknown> {
    return this.outbox.stored;
  }

  supports(delta: Delta): boolean {
    return this.replica.supports(delta);
  }

  saved(writes: Write[]): void {
    // They go to the front of the log. The last content of an id counts, and that must be the form that the silos have sent.
    this.#log.unshift(...writes.map(({ change }) => change.delta));
    this.#shortenLog();
    this.#tell({});
  }

  refused(writes: Write[], error: MartinelliError): void {
    const values = writes.flatMap(({ change }) => change.delta.contents.map(([, value]) => value));
    this.#tell({ change: { trace: this.#rebuild(), cause: "remote" }, refusal: { error, values } });
    this.outbox.refuse(this.outbox.orphans(), error);
  }

  stuck(): void {
    this.#feed.restart();
  }

  /** Builds a new replica from the log and the unsaved writes, and returns how it differs from the old one. */
  #rebuild(): Trace {
    const [old, next] = [this.replica, new Replica(this.replica.isText)];
    for (const delta of this.#log) next.join(delta);
    // A silo may have confirmed a write that the log lacks now. `repair` makes such writes unsaved again.
    if (!this.error) this.outbox.repair((delta) => next.has(delta));
    for (const { change } of this.outbox.writes) if (!next.has(change.delta)) next.join(change.delta);
    this.replica = next;
    return old.splicesTo(next);
  }

  /** Replaces a long log by one delta. It waits for unsaved writes: the replica has those, and the log must not. */
  #shortenLog(): void {
    const isLong = this.#log.length > minLogLength + this.replica.order.width / minLogLength;
    if (isLong && this.outbox.writes.size === 0) this.#log = [this.replica.state()];
  }

  /** Calls the listeners. One may edit, and so call this again. Calls are queued, so that all listeners get the changes in order. */
  #tell(news: News): void {
    if (news.change?.trace.length) this.version++;
    const isNotifying = this.#queuedCalls.length > 0;
    for (const listener of this.#listeners) this.#queuedCalls.push(() => this.#listeners.has(listener) && listener(news));
    if (isNotifying) return;
    for (const tell of this.#queuedCalls) notify(tell);
    this.#queuedCalls.length = 0;
    if (this.#listeners.size === 0) queueMicrotask(() => this.#tidy());
  }

  #tidy(): void {
    if (this.#listeners.size === 0 && this.outbox.writes.size === 0) this.fail(closed());
  }
}
