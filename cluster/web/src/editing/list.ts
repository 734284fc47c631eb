// The handles of open lists. They check indexes, encode and decode elements, and make each edit through `Shared.change` (shared.ts).
// The state is in the Document (document.ts), which all handles of the variable share.

import type { Client } from "../client.js";
import type { Codec, Json } from "../codec.js";
import type { ListRef, MovableListRef } from "../sequences.js";
import type { Document } from "./document.js";
import type { Element } from "./order.js";
import { isSame } from "./replica.js";
import { documentOf, type EditOptions, type OpenOptions, Shared, whenLoaded } from "./shared.js";

/** An element of an open list. It stays the same object while it is in the list. */
export interface Item<E> {
  /** It is the same for all users, and a move keeps it. Use it as React's `key`. */
  readonly id: string;
  readonly value: E;
}

/** An open list. An index outside it throws a RangeError. */
export class SharedList<E> extends Shared<readonly E[]> {
  readonly #codec: Codec<E>;
  /** The items of the last value, by id. An unchanged element keeps its item, and is not decoded again. */
  #known = new Map<string, { element: Element; item: Item<E> }>();
  readonly #items = this.cached((contents) => {
    const all = (contents as Element[]).map((element) => {
      const known = this.#known.get(element.id);
      const isKnown = known && isSame(known.element, element);
      return { element, item: isKnown ? known.item : { id: element.id, value: this.#codec.decode(element.json) } };
    });
    this.#known = new Map(all.map((entry) => [entry.item.id, entry]));
    return all.map(({ item }) => item);
  });
  readonly #value = this.cached(() => this.items.map(({ value }) => value));

  constructor(document: Document, codec: Codec<E>, options: OpenOptions<readonly E[]>) {
    super(document, options);
    this.#codec = codec;
  }

  get items(): readonly Item<E>[] {
    return this.#items();
  }

  get value(): readonly E[] {
    return this.#value();
  }

  /** Returns the index that an item has now, or -1. */
  indexOf(id: string): number {
    return this.items.findIndex((item) => item.id === id);
  }

  splice(at: number, remove: number, insert: readonly E[] = [], options?: EditOptions): void {
    this.checkRange(at, remove);
    const values = insert.map((element) => this.#codec.encode(element));
    this.change((draft) => draft.splice(at, remove, values), options);
  }

  insert(at: number, ...elements: E[]): void {
    this.splice(at, 0, elements);
  }

  append(...elements: E[]): void {
    this.splice(this.length, 0, elements);
  }

  /** Removes the item with an index or an id. An id that is gone changes nothing. */
  remove(item: number | string, options?: EditOptions): void {
    const at = this.locate(item);
    if (at !== undefined) this.splice(at, 1, [], options);
  }

  protected locate(item: number | string): number | undefined {
    if (typeof item === "number") return item;
    const at = this.indexOf(item);
    return at < 0 ? undefined : at;
  }

  protected decode(values: Json[]): E[] {
    return values.map((json) => this.#codec.decode(json));
  }
}

export class SharedMovableList<E> extends SharedList<E> {
  /** Moves the item with an index or an id. `to` is its index afterwards. An id that is gone changes nothing. */
  move(item: number | string, to: number, options?: EditOptions): void {
    const from = this.locate(item);
    if (from === undefined) return;
    this.checkRange(from, 1);
    this.checkRange(to, 1);
    const [{ shown }] = this.document.replica.order.find(from);
    // The element still counts at `from`. So for a move to the right, it goes behind the element that is now at `to`.
    this.change((draft) => from === to || draft.move((shown as Element).id, draft.before(to > from ? to + 1 : to)), options);
  }
}

/** Opens a list for editing. It waits for the first value, without a time limit. Call `close` when you are done. */
export function openList<E>(client: Client, ref: MovableListRef<E>, options?: OpenOptions<readonly E[]>): Promise<SharedMovableList<E>>;
export function openList<E>(client: Client, ref: ListRef<E>, options?: OpenOptions<readonly E[]>): Promise<SharedList<E>>;
export function openList<E>(client: Client, ref: ListRef<E>, options: OpenOptions<readonly E[]> = {}): Promise<SharedList<E>> {
  const document = documentOf(client, ref.target, false);
  return whenLoaded(document, options.signal, () => new SharedMovableList(document, ref.element, options));
}
