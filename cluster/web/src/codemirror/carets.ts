// A CodeMirror extension that shows the carets and selections of the other users of a shared text (editing/). It sends this editor's
// selection to a room (presence.ts), and draws those that the room reports. Selections travel as cursors, which name characters by id
// and so survive concurrent edits. The editor hides the "\r" of "\r\n", so positions are mapped (returns.ts).

import { type ChangeDesc, ChangeSet, type Extension, type Range } from "@codemirror/state";
import { Decoration, type DecorationSet, EditorView, ViewPlugin, type ViewUpdate, WidgetType } from "@codemirror/view";

import type { Cursor, SharedText } from "../editing/index.js";
import type { Peer, Presence } from "../presence.js";
import { hideReturns } from "./returns.js";

/** A selection. In Go it is a struct with the strings Anchor and Head. */
export interface Caret {
  anchor: Cursor;
  head: Cursor;
}

export interface CaretOptions<V> {
  /** Returns the label of another user's caret. The default is the principal. */
  label?: ((peer: Peer<V>) => string) | undefined;
  /** Returns a hue from 0 to 360. The default depends on the principal. */
  hue?: ((peer: Peer<V>) => number) | undefined;
}

class CaretWidget extends WidgetType {
  constructor(
    readonly label: string,
    readonly hue: number,
  ) {
    super();
  }

  override eq({ label, hue }: CaretWidget): boolean {
    return label === this.label && hue === this.hue;
  }

  toDOM(view: EditorView): HTMLElement {
    const caret = view.dom.ownerDocument.createElement("span");
    caret.className = "cm-peerCaret";
    caret.setAttribute("aria-hidden", "true");
    caret.setAttribute("data-label", this.label);
    caret.style.setProperty("--hue", String(this.hue));
    return caret;
  }
}

const theme = EditorView.baseTheme({
  ".cm-content": { paddingTop: "1.1em" }, // for the labels of the first line
  ".cm-peerSelection": { backgroundColor: "hsl(var(--hue) 80% 50% / 25%)" },
  ".cm-peerCaret": { position: "relative", borderLeft: "2px solid hsl(var(--hue) 70% 40%)", margin: "0 -1px", pointerEvents: "none" },
  ".cm-peerCaret::after": {
    content: "attr(data-label)",
    position: "absolute",
    left: "-2px",
    bottom: "100%",
    maxWidth: "12em",
    overflow: "hidden",
    padding: "0 3px",
    font: "0.75em/1.3 sans-serif",
    whiteSpace: "nowrap",
    color: "white",
    backgroundColor: "hsl(var(--hue) 70% 30%)",
  },
});

function hueOf({ principal, id }: Peer<unknown>): number {
  return Array.from(principal || id).reduce((hue, character) => (hue * 31 + 137 * character.charCodeAt(0)) % 359, 0);
}

class Carets<V extends Caret> {
  readonly #stop: () => void;
  #isDestroyed = false;
  /** The cursors that were sent last, or "". */
  #sent = "";
  /** By peer, the last caret that could be drawn. A caret may arrive before the character that it names, and this one shows meanwhile. */
  #placed = new Map<string, Caret>();
  decorations: DecorationSet;

  constructor(
    readonly view: EditorView,
    readonly text: SharedText,
    readonly presence: Presence<V>,
    readonly fields: Omit<V, keyof Caret>,
    readonly options: CaretOptions<V>,
  ) {
    // Presence may report while the view is updated.
    this.#stop = presence.onOthers(() => queueMicrotask(() => this.#isDestroyed || view.dispatch({})));
    this.decorations = this.#draw();
  }

  update({ selectionSet, docChanged, focusChanged, transactions }: ViewUpdate): void {
    if (transactions.length > 0) this.decorations = this.#draw();
    // A change of the text alone sends no first caret, so a user who only reads shows none.
    if (selectionSet || focusChanged || (docChanged && this.#sent)) this.#send();
  }

  destroy(): void {
    this.#isDestroyed = true;
    this.#stop();
    this.presence.set(null);
  }

  /** Returns the mapping from positions of the text to those of the view, or undefined while the view lags behind the text. */
  #toView(): ChangeDesc | undefined {
    const { length } = this.view.state.doc;
    const hidden = length === this.text.length ? ChangeSet.empty(length) : hideReturns(this.text.value);
    return hidden.newLength === length ? hidden : undefined;
  }

  #send(): void {
    const toText = this.#toView()?.invertedDesc;
    if (!toText) return;
    const { anchor, head, to } = this.view.state.selection.main;
    const cursor = (at: number) => this.text.cursor(toText.mapPos(at), at < to ? "before" : "behind");
    const caret = { anchor: cursor(anchor), head: cursor(head) };
    if (this.#sent === caret.anchor + caret.head) return;
    this.#sent = caret.anchor + caret.head;
    this.presence.set({ ...this.fields, ...caret } as V);
  }

  #draw(): DecorationSet {
    const toView = this.#toView();
    if (!toView) return Decoration.none;
    const [before, ranges] = [this.#placed, [] as Range<Decoration>[]];
    this.#placed = new Map();
    for (const peer of this.presence.others) {
      for (const caret of [peer.value, before.get(peer.id) ?? peer.value]) {
        const [anchor, head] = [this.text.position(caret.anchor), this.text.position(caret.head)];
        if (anchor === undefined || head === undefined) continue;
        this.#placed.set(peer.id, caret);
        ranges.push(...this.#decorate(peer, toView.mapPos(anchor), toView.mapPos(head)));
        break;
      }
    }
    return Decoration.set(ranges, true);
  }

  #decorate(peer: Peer<V>, anchor: number, head: number): Range<Decoration>[] {
    const hue = Math.round((this.options.hue ?? hueOf)(peer));
    const caret = Decoration.widget({ widget: new CaretWidget(this.options.label?.(peer) ?? peer.principal, hue), side: 1 }).range(head);
    if (anchor === head) return [caret];
    const selection = Decoration.mark({ class: "cm-peerSelection", attributes: { style: `--hue: ${hue}` } });
    return [caret, selection.range(Math.min(anchor, head), Math.max(anchor, head))];
  }
}

/** Shows the selections of other users, and sends them this editor's selection. `fields` are the other fields of the presence value. */
export function sharedCarets<V extends Caret>(
  text: SharedText,
  presence: Presence<V>,
  fields: NoInfer<Omit<V, keyof Caret>>,
  options: CaretOptions<V> = {},
): Extension {
  return [theme, ViewPlugin.define((view) => new Carets(view, text, presence, fields, options), { decorations: (all) => all.decorations })];
}
