// The data structures of a Replica (replica.ts). The ids of a text or a list form a tree, and a Piece is a node of it that stands for
// consecutive ids. Order keeps the same pieces as a flat sequence, deleted ones too, to convert between positions and pieces. A
// "width" is a visible length, in UTF-16 units or elements. The "place" of an id is its parent and side in the tree.

import type { Json } from "../codec.js";
import type { Id } from "./delta.js";

/** An element of a list. A move keeps its id. */
export interface Element {
  readonly id: Id;
  readonly json: Json;
}

/** Some characters, or one element. */
export type Content = string | Element;

export function widthOf(content: Content | undefined): number {
  return typeof content === "object" ? 1 : (content?.length ?? 0);
}

/**
 * Consecutive ids of one writer that are all in the same state. Each is the right child of the one before. Only the first has left
 * children, and only the last has other right children.
 */
export class Piece {
  /** The parent's id. It is undefined until the piece's position in the tree has arrived. */
  parent: Id | undefined;
  isLeft = false;
  lefts: Piece[] = [];
  rights: Piece[] = [];
  content: Content | undefined;
  isDeleted = false;
  /** The element that was moved to this place. */
  moved: Piece | undefined;
  /** The places that this element was moved to. */
  moves: Piece[] | undefined;
  /** What is visible at this piece. The content of a moved element shows at the piece that it was moved to. */
  shown: Content | undefined;
  /** Its block of the Order. A piece has one as soon as all its ancestors up to the root have arrived. */
  block: Block | undefined;

  constructor(
    readonly writer: string,
    readonly counter: number,
    public length: number,
  ) {}

  get id(): Id {
    return `${this.writer}.${this.counter}`;
  }

  get lastId(): Id {
    return `${this.writer}.${this.end - 1}`;
  }

  get end(): number {
    return this.counter + this.length;
  }

  /** Compares ids. Writers are decimal numbers of 64 bits. */
  precedes({ writer, counter }: Piece): boolean {
    if (writer === this.writer) return this.counter < counter;
    return writer.length === this.writer.length ? this.writer < writer : this.writer.length < writer.length;
  }
}

/** A chunk of neighbouring pieces, with the sum of their widths. */
interface Block {
  pieces: Piece[];
  width: number;
}

const largestBlock = 128;

/** Pieces in the order of the text. Blocks know their widths, so finding a position skips most pieces. */
export class Order {
  readonly root = new Piece("0", 0, 1);
  readonly #blocks: Block[];
  width = 0;

  constructor() {
    this.root.block = { pieces: [this.root], width: 0 };
    this.#blocks = [this.root.block];
  }

  /** Adds a piece that shows nothing yet. */
  insert(piece: Piece, neighbor: Piece, side: "before" | "after"): void {
    const block = (piece.block = neighbor.block as Block);
    block.pieces.splice(block.pieces.indexOf(neighbor) + (side === "after" ? 1 : 0), 0, piece);
    if (block.pieces.length <= largestBlock) return;
    const next = { pieces: block.pieces.splice(largestBlock / 2), width: 0 };
    for (const moved of next.pieces) {
      moved.block = next;
      next.width += widthOf(moved.shown);
    }
    block.width -= next.width;
    this.#blocks.splice(this.#blocks.indexOf(block) + 1, 0, next);
  }

  remove(piece: Piece): void {
    this.show(piece, undefined);
    piece.block?.pieces.splice(piece.block.pieces.indexOf(piece), 1);
  }

  /** Sets what a piece shows, and updates the widths. */
  show(piece: Piece, content: Content | undefined): void {
    const growth = widthOf(content) - widthOf(piece.shown);
    (piece.block as Block).width += growth;
    this.width += growth;
    piece.shown = content;
  }

  positionOf(piece: Piece): number {
    let at = 0;
    for (const block of this.#blocks) {
      if (block === piece.block) break;
      at += block.width;
    }
    for (const other of piece.block?.pieces ?? []) {
      if (other === piece) break;
      at += widthOf(other.shown);
    }
    return at;
  }

  /** Returns the piece before the given piece, even if it is invisible. */
  previous(piece: Piece): Piece {
    const block = piece.block as Block;
    let found = block.pieces[block.pieces.indexOf(piece) - 1];
    for (let index = found ? 0 : this.#blocks.indexOf(block); !found && index > 0; index--) found = this.#blocks[index - 1]?.pieces.at(-1);
    return found ?? this.root;
  }

  /** Returns the piece that shows a position, and the offset in it. */
  find(position: number): [Piece, number] {
    let rest = position;
    for (const { pieces, width } of this.#blocks) {
      if (rest >= width) {
        rest -= width;
        continue;
      }
      for (const piece of pieces) {
        if (rest < widthOf(piece.shown)) return [piece, rest];
        rest -= widthOf(piece.shown);
      }
    }
    throw new RangeError(`There is nothing at ${position}. The length is ${this.width}`);
  }

  /** Returns the pieces that show something. */
  shown(): Piece[] {
    return this.#blocks.flatMap(({ pieces }) => pieces.filter(({ shown }) => shown !== undefined));
  }
}
