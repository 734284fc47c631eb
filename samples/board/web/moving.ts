// Moves cards and columns by pointer and by keyboard, for Columns.tsx. It uses nothing of Martinelli: a move ends in
// board.move or board.moveColumn. A lane is the strip of the page that holds one column.

import { type KeyboardEvent, type MouseEvent, type PointerEvent, useLayoutEffect, useRef, useState } from "react";

import type { OpenBoard } from "./board.js";

interface Drag {
  item: string;
  /** Where it would land. */
  place: string | undefined;
  box: { left: number; top: number; width: number };
}

type Finder = (x: number, y: number) => string | undefined;

function laneAt(x: number, y: number) {
  return document.elementFromPoint(x, y)?.closest<HTMLElement>("[data-column]");
}

/** Returns the column at a point of the window. The whole lane under it counts. */
export function columnAt(x: number, y: number): string | undefined {
  return laneAt(x, y)?.dataset.column;
}

/** Returns the card, or the end of a column, that lies below a point of the window. */
export function itemBelow(x: number, y: number): string | undefined {
  const lane = laneAt(x, y);
  const below = [...(lane?.querySelectorAll<HTMLElement>("[data-card]") ?? [])].find((card) => {
    const { top, height } = card.getBoundingClientRect();
    return y < top + height / 2;
  });
  return below?.dataset.card ?? lane?.dataset.column;
}

/** Moves cards or columns. A finger on a card scrolls instead: the browser then cancels the drag. */
export function useDragging(placeAt: Finder, move: (item: string, place: string) => void) {
  const [drag, setDrag] = useState<Drag>();
  const hasDragged = useRef(false);

  function begin(item: string, down: PointerEvent<HTMLElement>) {
    hasDragged.current = false;
    if (down.button !== 0) return;
    const { left, top, width } = (down.currentTarget.closest("header") ?? down.currentTarget).getBoundingClientRect();
    // The window listens, because somebody else may move the card away meanwhile.
    const listening = new AbortController();
    const on = <K extends keyof WindowEventMap>(type: K, listener: (event: WindowEventMap[K]) => void) =>
      addEventListener(type, listener, { signal: listening.signal });
    const end = () => {
      listening.abort();
      setDrag(undefined);
    };
    on("pointermove", ({ x, y }) => {
      const [dx, dy] = [x - down.clientX, y - down.clientY];
      hasDragged.current ||= Math.hypot(dx, dy) > 5;
      if (hasDragged.current) setDrag({ item, place: placeAt(x, y), box: { left: left + dx, top: top + dy, width } });
    });
    on("pointerup", ({ x, y }) => {
      const place = hasDragged.current && placeAt(x, y);
      end();
      if (place) move(item, place);
    });
    on("pointercancel", end);
    on("keydown", ({ key }) => {
      if (key === "Escape") end();
    });
  }

  /** The click that ends a drag does not open the card. */
  function onClick(event: MouseEvent) {
    if (hasDragged.current && event.detail > 0) event.preventDefault();
  }

  return { drag, begin, onClick };
}

const arrows: Record<string, [number, number]> = { ArrowLeft: [-1, 0], ArrowRight: [1, 0], ArrowUp: [0, -1], ArrowDown: [0, 1] };

function focus(card: string | undefined) {
  if (card) document.querySelector<HTMLElement>(`[data-card="${CSS.escape(card)}"]`)?.focus();
}

/** Arrows move the focus, and with Shift the card. `said` tells a screen reader where it is now. */
export function useArrows(board: OpenBoard) {
  const [said, say] = useState("");
  // A card in another column is a new element, whoever has moved it. It gets the focus of the old one.
  const focused = document.activeElement?.getAttribute("data-card") ?? undefined;
  useLayoutEffect(() => {
    if (document.activeElement === document.body) focus(focused);
  });

  function onKeyDown(card: string, x: number, y: number, event: KeyboardEvent) {
    const arrow = arrows[event.key];
    if (!arrow || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    const [dx, dy] = arrow;
    const row = Math.max(0, y + dy);
    if (!event.shiftKey) {
      const ahead = dx < 0 ? board.columns.slice(0, x).reverse() : board.columns.slice(x + dx);
      const cards = ahead.find((column) => column.cards.length > 0)?.cards;
      focus(cards?.[row] ?? cards?.at(-1));
      return;
    }
    const column = board.columns[x + dx];
    if (!column || !board.canEdit) return;
    const others = column.cards.filter((other) => other !== card);
    board.move(card, others[row] ?? column.id);
    say(`${board.titleOf(card)} is card ${Math.min(row, others.length) + 1} of ${others.length + 1} in ${board.titleOf(column.id)}`);
  }

  function onGripKey(column: string, x: number, event: KeyboardEvent) {
    const [dx = 0] = arrows[event.key] ?? [];
    const other = board.columns[x + dx];
    if (!other || dx === 0 || event.altKey || event.ctrlKey || event.metaKey) return;
    event.preventDefault();
    board.moveColumn(column, other.id);
    say(`${board.titleOf(column)} is column ${x + dx + 1} of ${board.columns.length}`);
  }

  return { said, onKeyDown, onGripKey };
}
