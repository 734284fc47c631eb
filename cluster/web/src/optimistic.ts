// Optimistic updates: a watch shows this client's writes before a silo has confirmed them. Each such write is a "layer" on top of the
// last value received. The thin store (thin.ts) and the offline store (offline/value.ts) keep one OptimisticValue for each watch. The
// "identity" of an element is the text that `Source.identify` gives it. A "take" subtracts from a bounded counter.
//
// An Update has a whole `value`, the `splices` of a text or a list, or the elements `added` to and `removed` from a
// collection. Showing an addition or an assignment over a value that contains it does no harm. A change that `counts`,
// such as an increment, would show twice. A store calls `add` when a write begins, `receive` for each update, `settle`
// when the write has ended, and then `show`.

import type { Json } from "./codec.js";
import type { Change, Entry, Update } from "./protocol.js";
import { counts, type Source } from "./store.js";

/** A value, or the elements of a collection by their identities. */
type State = Json | Map<string, Json>;

/**
 * The elements that a write changes, by identity. Removed elements map to undefined. The elements of an `update` have only the updated
 * fields.
 */
export type Patch = ReadonlyMap<string, Json | undefined>;

/** A write that is shown before the silo confirms it. */
export interface Layer {
  change: Change;
  patch: Patch;
  /** An attempt has ended without an answer. Until the write ends, nobody knows whether the silo's values contain it. */
  inDoubt: boolean;
}

/** Returns what a change does to the elements of a collection. For other variables the patch is empty. */
export function patchOf({ identify }: Source, change: Change): Patch {
  const patch = new Map<string, Json | undefined>();
  if (!identify) return patch;
  for (const element of change.remove ?? change.delete?.map((key) => ({ key })) ?? []) patch.set(identify(element), undefined);
  for (const element of change.add ?? change.put ?? change.update ?? []) patch.set(identify(element), element);
  return patch;
}

function apply(elements: Map<string, Json>, patch: Patch): void {
  for (const [identity, element] of patch) {
    if (element === undefined) elements.delete(identity);
    else elements.set(identity, element);
  }
}

/** The last result of each update, with the entry that it was made from. React can then skip the row while the update waits. */
const merged = /* @__PURE__ */ new WeakMap<Entry, { before: Entry; after: Entry }>();

/** Writes the fields of an update into the records that exist. */
function applyFields(entries: Map<string, Json>, patch: Patch): void {
  for (const [identity, update] of patch as ReadonlyMap<string, Entry>) {
    const before = entries.get(identity) as Entry | undefined;
    if (!before) continue;
    const last = merged.get(update);
    const after = last?.before === before ? last.after : { ...before, value: { ...(before.value as object), ...(update.value as object) } };
    merged.set(update, { before, after });
    entries.set(identity, after);
  }
}

/** Predicts a value. A take is left out: only the silos know whether there are rights for it. */
function predicted(value: Json, { set, increment }: Change): Json {
  if (set !== undefined) return set;
  if (increment === undefined) return value;
  const sum = BigInt(value as number | string) + BigInt(increment as number | string);
  return Number.isSafeInteger(Number(sum)) ? Number(sum) : String(sum);
}

/**
 * The value of one watch: what the silo has sent, with this client's writes on top. It does no I/O.
 *
 * A layer leaves in the same step in which the silo's value begins to contain it. So a write neither shows twice nor flickers.
 */
export class OptimisticValue {
  readonly #source: Source;
  /**
   * The writes in their order. "applied": the write has succeeded while the watch was down, so the next whole value will contain it.
   * "contained": `#latest` contains it.
   */
  readonly #layers = new Map<Layer, "pending" | "applied" | "contained">();
  /** The last value received. */
  #latest: State | undefined;
  /** The value below the layers. It stays behind `#latest` while an increment is in doubt, which would otherwise show twice. */
  #base: State | undefined;
  /** The watch is up, and has delivered a value. */
  #isCurrent = false;

  constructor(source: Source) {
    this.#source = source;
  }

  add(layer: Layer): void {
    this.#layers.set(layer, "pending");
  }

  /** Reports whether the last value that was received has an element. */
  has(identity: string): boolean {
    return this.#latest instanceof Map && this.#latest.has(identity);
  }

  /** Notes that a write has ended. */
  settle(layer: Layer, succeeded: boolean): void {
    if (this.#layers.get(layer) !== "pending") return;
    // A watch that is up gets the update with a write before the write's answer. A watch that is down has yet to get it.
    if (succeeded) this.#layers.set(layer, this.#isCurrent ? "contained" : "applied");
    else this.#layers.delete(layer);
  }

  /** Notes that the watch is down. Its next update is a whole value. */
  interrupt(): void {
    this.#isCurrent = false;
  }

  /** Applies an update of the watch. `acknowledged` is the write that this update is the first to contain. */
  receive({ value, added = [], removed = [], splices }: Update, acknowledged?: Layer): void {
    const { identify, splice } = this.#source;
    if (value !== undefined) {
      this.#latest = identify ? new Map((value as Json[]).map((element) => [identify(element), element])) : value;
    } else if (splices && splice) {
      this.#latest = splices.reduce(splice, this.#latest as Json);
    } else if (this.#latest instanceof Map) {
      apply(this.#latest, patchOf(this.#source, { add: added, remove: removed }));
    }
    if (acknowledged && this.#layers.has(acknowledged)) this.#layers.set(acknowledged, "contained");
    if (this.#isCurrent) return;
    this.#isCurrent = true;
    for (const [layer, state] of this.#layers) if (state === "applied") this.#layers.set(layer, "contained");
  }

  /** Returns what to show, or undefined before the first value. */
  show(): Json | undefined {
    const isUncertain = [...this.#layers].some(([layer, state]) => state !== "contained" && layer.inDoubt && counts(layer.change));
    if (!isUncertain) {
      this.#base = this.#latest;
      for (const [layer, state] of this.#layers) if (state === "contained") this.#layers.delete(layer);
    }
    if (this.#base === undefined) return undefined;
    const layers = [...this.#layers.keys()];
    if (!(this.#base instanceof Map)) return layers.reduce((value, { change }) => predicted(value, change), this.#base);

    // A write of a multi-value register replaces all its values.
    const assigned = layers.at(-1)?.change.set;
    if (assigned !== undefined) return [assigned];
    const elements = layers.length > 0 ? new Map(this.#base) : this.#base;
    for (const { change, patch } of layers) (change.update ? applyFields : apply)(elements, patch);
    return [...elements.values()];
  }
}
