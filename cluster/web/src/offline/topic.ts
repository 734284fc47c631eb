// A Tab (tab.ts) has one Topic for each target that it watches. The value has two possible sources. The "node" is the edge node in the
// browser, which one worker, the "host", runs for all tabs. The "thin store" (../thin.ts) asks a silo, and serves while the node loads
// or cannot run. A topic is "ahead" while its value is the thin store's. The node "overtakes" the silos by fetching all that they have
// at that moment. Watchers get the value with the tab's unconfirmed writes on top, as layers (../optimistic.ts).
//
// A value must never go back, and a write must never show twice. So a variable changes over in these steps:
//
//  1. The topic watches the node, and the tab may add the thin store. If the node answers first, the change-over is done.
//  2. If the thin store answers first, the topic is ahead. It stops watching the node, whose copy may be older.
//  3. `freeze` leaves the thin store, keeps its last value, and watches the node again with `overtake`.
//  4. The node's first value replaces that value.
//
// The host answers a write before it sends the first value that contains it. So a layer moves from the tab's `unsaved`
// to `#stored` with the answer, and the next value empties `#stored`. Names with `ownPrefix` stand for the node's own
// state, which no silo has.

import { Pacer } from "../bursts.js";
import type { Json } from "../codec.js";
import { type MartinelliError, typed } from "../errors.js";
import { computedOf, isPartial } from "../local.js";
import type { Layer } from "../optimistic.js";
import { isPage } from "../protocol.js";
import { QuotaRefusals } from "../retry.js";
import type { Change, Source, Store } from "../store.js";
import { same } from "../thin.js";
import { isIgnored, ownPrefix } from "./messages.js";
import type { Requests } from "./requests.js";
import { layerOf, Value } from "./value.js";

export interface Watcher {
  onValue(whole: Json): void;
  onError(error: MartinelliError): void;
  /** The node has no copy, and waits for a silo. */
  onMissing?(error: MartinelliError): void;
}

/** What a topic needs of its tab. */
export interface TabAccess {
  thin: Store;
  requests: Requests;
  /** The writes that no host has confirmed. */
  unsaved(): ReadonlyMap<Layer, unknown>;
  /** A host has ended during a write. Until the next has answered, nobody knows whether values contain it. */
  inDoubt(): boolean;
  /** Reports whether the node is unavailable and is not expected to start. */
  isAlone(): boolean;
  ended(): void;
}

/**
 * One variable or view that a tab shows, and its change-over from the thin store to the node.
 *
 * The node's copy may be older than what the thin store has shown. So a variable keeps the thin store's last value, with the
 * writes of all tabs on top, until the node has overtaken the silos. A view stays with the thin store until both show the same.
 * A local view (one that the node computes) may always differ from the silos', so it changes over at once. A query is treated as a
 * view, and a query of a variable as a local view.
 */
export class Topic {
  readonly #source: Source;
  readonly #tab: TabAccess;
  readonly #value: Value;
  readonly #watchers = new Set<Watcher>();
  readonly #pacer = new Pacer(() => this.#tell());
  /** Writes that the node has stored, and that `#value` lacks. */
  #stored: Layer[] = [];
  #shown: Json | undefined;
  #stopThin: (() => void) | undefined;
  #stopNode: (() => void) | undefined;
  /** The node's latest value of a view that still shows the thin store's, because the two differ. */
  #offered: Json | undefined;
  /** The node cannot show this at all. */
  #isThinOnly = false;
  /** The node has computed the value before all its inputs had arrived. */
  #isPartial = false;
  /** The value is the thin store's. */
  isAhead = false;

  constructor(source: Source, tab: TabAccess) {
    this.#source = source;
    this.#tab = tab;
    this.#value = new Value(source);
    this.#watchNode();
  }

  add(watcher: Watcher): () => void {
    const before = this.#shown;
    this.#watchers.add(watcher);
    this.#pacer.flush();
    // If the flush has changed the value, it has told this watcher too.
    if (before !== undefined && before === this.#shown) watcher.onValue(this.#answer(before));
    return () => this.#watchers.delete(watcher) && this.tidy();
  }

  /** Shows the thin store's values until the node takes over. */
  watchThin(): void {
    if (this.#source.target.name.startsWith(ownPrefix)) return;
    this.#stopThin ??= this.#tab.thin.watch(
      this.#source,
      (whole) => this.#guarded(() => this.#fromThin(whole)),
      (error) => this.#thinFailed(error),
    );
  }

  /**
   * Stops taking a variable's values from the thin store, and watches the node. The tab calls it when the node has a silo, or gets a
   * write that the thin store's values might contain too.
   */
  freeze(): void {
    if (!this.isVariable || this.#isThinOnly) return;
    this.#leaveThin();
    this.#watchNode();
  }

  /** Notes that the node has stored a write of this tab. */
  stored(layer: Layer): void {
    if (this.#shown !== undefined) this.#stored.push(layer);
  }

  /** Notes that the node has stored a write of another tab. */
  overheard(change: Change): void {
    this.freeze();
    if (!this.isAhead) return;
    this.#guarded(() => this.stored(layerOf(this.#source, change)));
    this.#pacer.request(this.#stored.length);
  }

  /**
   * Reports whether the node's copy is known to have all that a write undoes: the elements that it removes, or the flag's opposite value.
   */
  holds({ change, patch }: Layer): boolean {
    if (this.isAhead) return false;
    const isFlag = change.set !== undefined && !this.#source.identify;
    return isFlag ? this.#value.is(!change.set) : [...patch.keys()].every((identity) => this.#value.has(identity));
  }

  /** Gives the watchers the value again, now or soon, if it has changed. It does nothing before the first value. */
  show(): void {
    if (this.#shown !== undefined) this.#pacer.request(this.#tab.unsaved().size);
  }

  #tell(): void {
    const whole = this.#value.under([...this.#stored, ...this.#tab.unsaved().keys()]);
    if (whole === undefined || same(whole, this.#shown)) return;
    this.#shown = whole;
    // A watcher may write. Later watchers then get the newest value.
    for (const watcher of this.#watchers) watcher.onValue(this.#answer(this.#shown));
  }

  /** Marks a value that the node has computed, as the node does. */
  #answer(value: Json): Json {
    return this.#source.target.local && !this.isAhead ? { local: true, value, partial: this.#isPartial } : value;
  }

  /**
   * Ends the topic if it has no watchers. A topic that shows the thin store's value first switches to the node, or a later read might
   * return an older value. A query ends immediately: each keystroke of a search creates a query, and each query takes memory at a silo.
   */
  tidy(): void {
    if (this.#watchers.size === 0 && (!this.changesOver || this.#source.target.query)) this.end();
  }

  end(error?: MartinelliError): void {
    const watchers = [...this.#watchers];
    this.#watchers.clear();
    this.#pacer.cancel();
    this.#leaveThin();
    this.#leaveNode();
    this.#tab.ended();
    if (error) for (const watcher of watchers) watcher.onError(error);
  }

  /** Fails the watchers that stand for a single read. Only those have `onMissing`. */
  failReaders(error: MartinelliError): void {
    for (const watcher of this.#watchers) watcher.onMissing?.(error);
  }

  /** The value is the thin store's, and the node has yet to take over. */
  get changesOver(): boolean {
    return this.isAhead && !this.#isThinOnly && !this.#tab.isAlone();
  }

  get isVariable(): boolean {
    return this.#source.target.kind === "variable" && !this.#source.target.query;
  }

  #watchNode(): void {
    const ask = { op: "watch" as const, target: this.#source.target, overtake: this.isAhead };
    const refusals = new QuotaRefusals();
    this.#stopNode ??= this.#tab.requests.begin(ask, {
      value: (json) => {
        refusals.reset();
        ask.overtake = false; // The next host finds this value in the store.
        if (this.#tab.inDoubt()) return; // The host sends a value again after its answer to the write.
        this.#guarded(() => this.#fromHost(JSON.parse(json) as Json));
      },
      missing: (error) => {
        this.failReaders(error);
        if (!this.#stopThin && isPage(ask.target) && refusals.persist(error)) this.end(error);
      },
      end: (error) => {
        // The node was built without this type. The silos serve instead, unless only the node can compute the target.
        this.#isThinOnly = error?.code === "Unsupported" && !ask.target.local && !ask.target.name.startsWith(ownPrefix);
        if (this.#isThinOnly && this.#watchers.size > 0) this.watchThin();
        else this.end(error);
      },
    });
  }

  #fromThin(whole: Json): void {
    if (this.isVariable) this.#leaveNode();
    this.#take(whole, true);
    if (this.#offered !== undefined) this.#fromNode(this.#offered);
  }

  /**
   * Takes a value from the host. If a host of an earlier release has ignored the query or the option `local`, the thin store serves
   * instead. The request stays open for the next host.
   */
  #fromHost(answer: Json): void {
    const { target } = this.#source;
    this.#isThinOnly = isIgnored(target, answer);
    this.#offered = undefined;
    if (this.#isThinOnly) this.watchThin();
    else if (!target.local) this.#fromNode(answer);
    else {
      if (isPartial(answer) !== this.#isPartial) this.#shown = undefined; // Watchers learn that, even if the rows are the same.
      this.#isPartial = isPartial(answer);
      this.#fromNode(computedOf(answer) as Json);
    }
  }

  #fromNode(whole: Json): void {
    // Only a view still watches the thin store here. Keep the node's value in `#offered` until both show the same.
    const mayBeOlder = !this.#source.target.local && this.isAhead && this.#stopThin && !this.#value.is(whole);
    this.#offered = mayBeOlder ? whole : undefined;
    if (mayBeOlder) return;
    this.#leaveThin();
    this.#take(whole, false);
    this.tidy();
  }

  #take(whole: Json, isThin: boolean): void {
    if (this.#source.target.local && isThin !== this.isAhead) this.#shown = undefined; // Watchers learn who computes it now.
    this.isAhead = isThin;
    this.#value.replace(whole);
    this.#stored = [];
    if (this.#shown === undefined) this.#tell();
    else this.show();
  }

  /** Ends the topic, unless the node may still serve it: the node can have what Silo.API does not serve. */
  #thinFailed(error: MartinelliError): void {
    this.#leaveThin();
    const isFinal = this.isAhead || this.#isThinOnly || this.#tab.isAlone() || error.code === "Denied";
    if (isFinal) this.end(error);
  }

  #leaveThin(): void {
    this.#stopThin?.();
    this.#stopThin = undefined;
  }

  #leaveNode(): void {
    this.#stopNode?.();
    this.#stopNode = undefined;
  }

  /** Runs `act`, and ends the topic if it throws. A codec throws for an element that does not fit this build. */
  #guarded(act: () => void): void {
    try {
      act();
    } catch (error) {
      this.end(typed(error));
    }
  }
}
