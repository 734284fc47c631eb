// Lets a page resume a text on a new connection without downloading it again. feed.ts sends the silo a "sketch" of what the page has,
// and the silo answers with what is missing. The Go side is cluster/internal/front/text.go, and doc.go beside it has the format.
//
// The state is written as "facts": short strings, each about the places, the characters or the deletion of consecutive ids. The sketch
// is an invertible Bloom lookup table of their hashes, from which the silo can decode a small difference to its own facts.
//
// An id is a writer and a counter, and its "place" is its parent and side in the text's tree. Both sides must write the
// same facts for the same state, so each fact covers as many consecutive ids as it can:
//
//  p7.1,3,0.0,false   three ids from 7.1 on. The first is a right child of 0.0, and each other of the id before it
//  c7.1,Bu            characters that are not deleted, cut at each multiple of `factLength`
//  d7.3,1             one deleted id
//
// The sketch is a salt and `rows` rows of cells. A cell is three words of 32 bits. Each fact is XORed into one cell of
// each row: the two halves of its hash, and a check word. When the silo XORs its own facts in, those that both sides
// have cancel out.
import { type Delta, type Id, parseId } from "./delta.js";

/** The cells in a row of the first sketch. That is enough for about fifty edits in different places. */
export const narrowest = 128;
/** The widest sketch has 400 KB, and so fits the usual `MaxBody`. */
const widest = 8192;
const rows = 3;
/** A fact about characters never spans a counter that is a multiple of this length. */
const factLength = 64;

/** The counters from `from` up to `end` of one writer. A span of places also has the parent and the side of its first id. */
interface Span {
  from: number;
  end: number;
  parent?: Id;
  isLeft?: boolean;
}

/** What is known of the ids of one writer. */
interface Writer {
  places: Span[];
  deleted: Span[];
  /** The key is the counter divided by `factLength`, and the index is the remainder. */
  characters: Map<number, string[]>;
}

/** The join of some deltas of a text, as facts that do not depend on how the deltas were cut. */
export class Facts {
  readonly #writers = new Map<string, Writer>();
  readonly #salt = Math.floor(Math.random() * 2 ** 32);

  constructor(deltas: readonly Delta[]) {
    this.add(deltas);
  }

  add(deltas: readonly Delta[]): void {
    for (const { places, contents, deleted } of deltas) {
      for (const [id, length, parent, isLeft] of places) {
        const [writer, from] = this.#find(id);
        writer.places.push({ from, end: from + length, parent, isLeft });
      }
      for (const [id, length] of deleted) {
        const [writer, from] = this.#find(id);
        writer.deleted.push({ from, end: from + length });
      }
      for (const [id, text] of contents) {
        const [{ characters }, from] = this.#find(id);
        let counter = from;
        let block: string[] | undefined;
        for (const character of text as string) {
          if (!block || counter % factLength === 0) {
            const number = Math.floor(counter / factLength);
            characters.set(number, (block = characters.get(number) ?? []));
          }
          block[counter++ % factLength] = character;
        }
      }
    }
  }

  /** Returns the sketch in Base64, or "" if the whole state is cheaper. `width` is the cells of a row. */
  sketch(width: number): string {
    if (width > widest) return "";
    const words = new DataView(new ArrayBuffer(4 + 12 * rows * width));
    const toggle = (at: number, word: number) => words.setInt32(at, words.getInt32(at) ^ word);
    toggle(0, this.#salt);
    let count = 0;
    this.#each((high, low) => {
      const spread = (n: number) => mixBits(high ^ mixBits(low + n)) >>> 0;
      for (let row = 0; row < rows; row++) {
        const at = 4 + 12 * (row * width + (spread(row) % width));
        toggle(at, high);
        toggle(at + 4, low);
        toggle(at + 8, spread(rows));
      }
      count++;
    });
    return count < width / 4 ? "" : btoa(Array.from(new Uint8Array(words.buffer), (byte) => String.fromCharCode(byte)).join(""));
  }

  /** Returns the XOR of all hashes. It equals the silo's checksum if both sides have the same state. */
  sum(): string {
    let [highs, lows] = [0, 0];
    this.#each((high, low) => {
      highs ^= high;
      lows ^= low;
    });
    return String((BigInt(highs >>> 0) << 32n) + BigInt(lows >>> 0));
  }

  #find(id: Id): [Writer, counter: number] {
    const [name, counter] = parseId(id);
    if (!this.#writers.has(name)) this.#writers.set(name, { places: [], deleted: [], characters: new Map() });
    return [this.#writers.get(name) as Writer, counter];
  }

  /** Visits the two halves of each fact's hash. */
  #each(visit: (high: number, low: number) => void): void {
    const tell = (fact: string) => {
      let high = this.#salt | 0;
      let low = high;
      for (let at = 0; at < fact.length; at++) {
        const point = fact.codePointAt(at) as number;
        if (point > 0xffff) at++;
        high = mixBits(high ^ point);
        low = mixBits((low + high) | 0);
      }
      visit(high, low);
    };
    for (const [name, writer] of this.#writers) {
      writer.places = joined(writer.places, ({ from, parent, isLeft }) => !isLeft && parent === `${name}.${from - 1}`);
      const deleted = (writer.deleted = joined(writer.deleted, () => true));
      for (const { from, end, parent = "", isLeft } of writer.places) tell(`p${name}.${from},${end - from},${parent},${String(isLeft)}`);
      for (const { from, end } of deleted) tell(`d${name}.${from},${end - from}`);
      // `deleted[next]` is the first span that ends after the counter. The inner loop goes one step too far, to end the
      // last fact.
      let next = 0;
      for (const [number, characters] of [...writer.characters].sort(([a], [b]) => a - b)) {
        for (let i = 0, fact = ""; i <= characters.length; i++) {
          const counter = number * factLength + i;
          const character = characters[i];
          while ((deleted[next]?.end ?? Infinity) <= counter) next++;
          if (character && counter < (deleted[next]?.from ?? Infinity)) {
            fact = (fact || `c${name}.${counter},`) + character;
          } else if (fact) {
            tell(fact);
            fact = "";
          }
        }
      }
    }
  }
}

/** Sorts spans, and joins those that overlap. It joins adjacent spans if `continuesSpan` accepts the second. */
function joined(spans: Span[], continuesSpan: (span: Span) => boolean): Span[] {
  const all: Span[] = [];
  for (const span of spans.sort((a, b) => a.from - b.from)) {
    const last = all.at(-1);
    if (last && (span.from < last.end || (span.from === last.end && continuesSpan(span)))) last.end = Math.max(last.end, span.end);
    else all.push(span);
  }
  return all;
}

/** The finalizer of MurmurHash3. Its result is signed, which is faster. */
function mixBits(n: number): number {
  n = Math.imul(n ^ (n >>> 16), 0x85ebca6b);
  n = Math.imul(n ^ (n >>> 13), 0xc2b2ae35);
  return n ^ (n >>> 16);
}
