import type { Json } from "../codec.js";
import { type MartinelliError, notify } from "../errors.js";
import { closed } from "../socket.js";
import { type Batch, type Delta, merged } from "./delta.js";
import { Draft, type Pen } from "./draft.js";
import { Feed, type Reader, type Routes } from "./feed.js";
import { joinGroup } from "./group.js";
import { History } from "./history.js";
import { type Author, Outbox, type Write } from "./outbox.js";
import { Replica, type Trace } from "./replica.js";

/** Why a text or a list has changed. "remote" includes edits that were refused and are taken back. */
export type Cause = "edit" | "undo" | "redo" | "remote";

/** What a document tells its handles. Without any member, only its status has changed. */
export interface News {
  change?: { trace: Trace; cause: Cause; origin?: unknown };
  refusal?: { error: MartinelliError; values: Json[] };
}

/** The least number of deltas that the log may grow by. */
const shortestLog = 256;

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
  readonly #untold: (() => void)[] = [];
  /** All but the unsaved writes. */
  #log: Delta[] = [];
  #pen: Pen | undefined;
  #sharedPen: Pen | undefined;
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
    return this.#pen !== undefined;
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

  /** Makes one change, and says whether that is anything. `make` must not throw once it has used the draft. */
  change(cause: Cause, make: (draft: Draft) => void, origin?: unknown): boolean {
    if (this.error || !this.#pen) throw this.error ?? closed();
    const pen = (this.outbox.node && this.#sharedPen) ?? this.#pen;
    const draft = new Draft(this.replica, pen);
    make(draft);
    if (draft.deltas.length === 0) {
      if (cause !== "edit") this.#tell({}); // The history may have lost steps.
      return false;
    }
    const write = { change: { seed: pen.seed, delta: merged(draft.deltas) }, pen, needsNode: pen === this.#sharedPen };
    const group = joinGroup(this.#routes, write.change);
    if (group) this.outbox.addGrouped(write, group);
    // In pieces, a replacement could delete although its insertion is refused.
    else if (cause === "edit" && write.change.delta.places.length > 0) this.outbox.add(write);
    else this.outbox.addDivisible(write);
    this.#tell({ change: { trace: draft.trace, cause, origin } });
    return true;
  }

  receive({ deltas, seed, writer, shared }: Batch, mayBeOlder: boolean): void {
    this.#sharedPen ??= shared && { ...shared, last: 0 };
    let trace: Trace = [];
    if (seed && writer && !(mayBeOlder && this.#pen)) {
      this.#log = deltas;
      trace = this.#rebuild();
      this.#pen ??= { seed, writer, last: 0 };
    } else {
      for (const delta of deltas) {
        this.#log.push(delta);
        this.replica.join(delta, trace);
      }
      if (this.replica.isContradicted && !mayBeOlder) this.#feed.restart();
      this.#shortenLog();
    }
    this.#tell({ change: { trace, cause: "remote" } });
    if (seed && this.#routes.source === "node") this.outbox.handOver();
  }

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
    // They go first, so that the silos' form of an element counts.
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

  #rebuild(): Trace {
    const [old, next] = [this.replica, new Replica(this.replica.isText)];
    for (const delta of this.#log) next.join(delta);
    if (!this.error) this.outbox.repair((delta) => next.has(delta));
    for (const { change } of this.outbox.writes) if (!next.has(change.delta)) next.join(change.delta);
    this.replica = next;
    return old.splicesTo(next);
  }

  #shortenLog(): void {
    const isLong = this.#log.length > shortestLog + this.replica.order.width / shortestLog;
    if (isLong && this.outbox.writes.size === 0) this.#log = [this.replica.state()];
  }

  /** A listener may edit. All still get the changes in their order. */
  #tell(news: News): void {
    if (news.change?.trace.length) this.version++;
    const isTelling = this.#untold.length > 0;
    for (const listener of this.#listeners) this.#untold.push(() => this.#listeners.has(listener) && listener(news));
    if (isTelling) return;
    for (const tell of this.#untold) notify(tell);
    this.#untold.length = 0;
    if (this.#listeners.size === 0) queueMicrotask(() => this.#tidy());
  }

  #tidy(): void {
    if (this.#listeners.size === 0 && this.outbox.writes.size === 0) this.fail(closed());
  }
}
