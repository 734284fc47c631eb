// The value of a Topic (topic.ts). The edge node always sends whole values. This file compares each with the one before, and passes
// only the difference to an OptimisticValue (../optimistic.ts). A "layer" is an unconfirmed write that shows on top.

import type { Json } from "../codec.js";
import { type Layer, OptimisticValue, patchOf } from "../optimistic.js";
import { isPage } from "../protocol.js";
import type { Change, Source } from "../store.js";

export function layerOf(source: Source, change: Change): Layer {
  return { change, patch: patchOf(source, change), inDoubt: false };
}

function byText(elements: Json[]): Map<string, Json> {
  return new Map(elements.map((element) => [JSON.stringify(element), element]));
}

function lacking(all: Map<string, Json>, other: Map<string, Json>): Json[] {
  return [...all].filter(([text]) => !other.has(text)).map(([, element]) => element);
}

/** Returns a page as a text to compare. It leaves out the text of `next`: a silo may encrypt that, and a node does not. */
function rowsOf(page: Json): string {
  const { items, total, next } = page as { items: Json; total: Json; next?: string };
  return JSON.stringify([items, total, Boolean(next)]);
}

/** A value that is replaced as a whole. Elements that stay keep their positions and their objects, so React can skip their rows. */
export class Value {
  readonly #isCollection: boolean;
  readonly #isPage: boolean;
  readonly #value: OptimisticValue;
  #elements: Map<string, Json> | undefined;

  constructor(source: Source) {
    this.#isCollection = source.identify !== undefined;
    this.#isPage = isPage(source.target);
    this.#value = new OptimisticValue(source);
  }

  /** Reports whether the value is this one, in any order. */
  is(whole: Json): boolean {
    if (this.#isPage) return [...(this.#elements?.values() ?? [])].some((page) => rowsOf(page) === rowsOf(whole));
    const other = this.#split(whole);
    return other.size === this.#elements?.size && lacking(other, this.#elements).length === 0;
  }

  has(identity: string): boolean {
    return this.#value.has(identity);
  }

  replace(whole: Json): void {
    const before = this.#elements;
    const now = (this.#elements = this.#split(whole));
    const added = before && lacking(now, before);
    // `added` is undefined for the first value. A value that is not a collection is passed on whole, and only if it
    // differs.
    if (added && this.#isCollection) this.#value.receive({ added, removed: lacking(before, now) });
    else if (added?.length !== 0) this.#value.receive({ value: whole });
  }

  /** Returns the value with writes on top, or undefined before the first. */
  under(layers: Layer[]): Json | undefined {
    // The topic owns the layers. They are added only for this one result, and settling them as failed takes them off
    // again.
    for (const layer of layers) this.#value.add(layer);
    const whole = this.#value.show();
    for (const layer of layers) this.#value.settle(layer, false);
    return whole;
  }

  #split(whole: Json): Map<string, Json> {
    return byText(this.#isCollection ? (whole as Json[]) : [whole]);
  }
}
