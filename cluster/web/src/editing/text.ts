// The handle of an open text. It checks positions, and makes each edit through `Shared.change` (shared.ts). The state is in the
// Document (document.ts), which all handles of the variable share.

import type { Client } from "../client.js";
import type { Json } from "../codec.js";
import type { Splice, TextRef } from "../sequences.js";
import { documentOf, type EditOptions, type OpenOptions, Shared, whenLoaded } from "./shared.js";
import { difference, splitsPair, wellFormed } from "./unicode.js";

/** An open text. Positions are UTF-16 units. One outside the text or inside a surrogate pair throws a RangeError. */
export class SharedText extends Shared<string> {
  readonly #value = this.cached((contents) => this.decode(contents as string[]));

  get value(): string {
    return this.#value();
  }

  splice(at: number, remove: number, insert = "", options?: EditOptions): void {
    this.edit([{ at, remove, insert }], options);
  }

  /** Makes several splices as one edit. All positions refer to the text as it is now. They ascend, and do not overlap. */
  edit(splices: readonly Splice<string>[], options?: EditOptions): void {
    let end = 0;
    const checked = splices.map(({ at, remove, insert }) => {
      this.checkRange(at, remove);
      if (at < end) throw new RangeError(`The splice at ${at} begins before the last one ends. Sort the splices`);
      end = at + remove;
      this.#checkBoundary(at);
      this.#checkBoundary(end);
      return { at, remove, values: insert ? [wellFormed(insert)] : [] };
    });
    const { length } = this;
    this.change((draft) => {
      for (const { at, remove, values } of checked) draft.splice(at + this.length - length, remove, values);
    }, options);
  }

  /** Makes the one splice that leads to a value. It suits the `onChange` of an input. */
  set(value: string, options?: EditOptions): void {
    this.edit([difference(this.value, wellFormed(value))], options);
  }

  protected decode(values: Json[]): string {
    return (values as string[]).join("");
  }

  #checkBoundary(at: number): void {
    if (at === this.length) return;
    const [{ shown }, offset] = this.document.replica.order.find(at);
    if (splitsPair(shown as string, offset)) throw new RangeError(`The position ${at} is inside a surrogate pair. Edit whole characters`);
  }
}

/** Opens a text for editing. It waits for the first value, without a time limit. Call `close` when you are done. */
export function openText(client: Client, ref: TextRef, options: OpenOptions<string> = {}): Promise<SharedText> {
  const document = documentOf(client, ref.target, true);
  return whenLoaded(document, options.signal, () => new SharedText(document, options));
}
