import { Annotation, ChangeSet, EditorState, type Extension, Prec, StateField, Text, Transaction } from "@codemirror/state";
import { EditorView, keymap, ViewPlugin, type ViewUpdate } from "@codemirror/view";

import type { SharedText, Splice } from "../editing/index.js";
import { difference, wellFormed } from "../editing/unicode.js";

/** Marks the transactions of the binding. It says whether the text is open. */
const fromText = Annotation.define<boolean>();

/** The milliseconds between two keystrokes that undo takes back together. */
const typingPause = 500;

/** Keeps a carriage return as a character, so that positions are the same on both sides. */
function linesOf(text: string): Text {
  return Text.of(text.split("\n"));
}

/** Composes splices by halves. One by one would take quadratic time. */
function changesOf(splices: readonly Splice<string>[], length: number): ChangeSet {
  if (splices.length < 2) {
    const specs = splices.map(({ at, remove, insert }) => ({ from: at, to: at + remove, insert: linesOf(insert) }));
    return ChangeSet.of(specs, length);
  }
  const first = changesOf(splices.slice(0, splices.length >> 1), length);
  return first.compose(changesOf(splices.slice(splices.length >> 1), first.newLength));
}

/** Keeps the document of a view equal to a text. Both change in the same step, so no position is ever stale. */
class Binding {
  readonly #view: EditorView;
  readonly #text: SharedText;
  readonly #stops: (() => void)[];
  /** The view differs from the text until the next microtask. A view takes no transaction while it is built or updated. */
  #isStale = false;
  #lastKey = { time: 0, kind: "" };

  constructor(view: EditorView, text: SharedText) {
    this.#view = view;
    this.#text = text;
    this.#stops = [
      text.watch((splices, { cause, origin }) => origin === this || this.#show(splices, cause === "undo" || cause === "redo")),
      text.subscribe(() => text.isOpen || this.#reload()),
    ];
    if (!text.isOpen || view.state.doc.toString() !== text.value) this.#reload();
  }

  update({ transactions }: ViewUpdate): void {
    for (const transaction of transactions) {
      if (transaction.annotation(fromText) !== undefined) continue;
      if (transaction.docChanged) this.#save(transaction);
      else if (transaction.selection) this.#lastKey.kind = "";
    }
  }

  destroy(): void {
    for (const stop of this.#stops) stop();
    this.#isStale = false;
  }

  #save(transaction: Transaction): void {
    if (this.#isStale || !this.#text.isOpen || transaction.startState.doc.length !== this.#text.length) {
      this.#reload();
      return;
    }
    const splices: Splice<string>[] = [];
    transaction.changes.iterChanges((at, end, _from, _to, lines) => splices.push({ at, remove: end - at, insert: lines.toString() }));
    const options = { origin: this, undo: this.#undoOf(transaction) };
    try {
      this.#text.edit(splices, options);
      if (splices.some(({ insert }) => insert !== wellFormed(insert))) this.#reload();
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      // The change has split a surrogate pair.
      this.#text.set(transaction.newDoc.toString(), options);
      if (this.#text.value !== transaction.newDoc.toString()) this.#reload();
    }
  }

  #undoOf(transaction: Transaction): "step" | "merge" | "never" {
    if (transaction.annotation(Transaction.addToHistory) === false) return "never";
    const last = this.#lastKey;
    const kind = ["input.type", "delete"].find((event) => transaction.isUserEvent(event)) ?? "";
    const time = transaction.annotation(Transaction.time) ?? 0;
    this.#lastKey = { time, kind };
    const isComposing = transaction.annotation(Transaction.userEvent) === "input.type.compose";
    return isComposing || (kind && kind === last.kind && time - last.time < typingPause) ? "merge" : "step";
  }

  #show(splices: readonly Splice<string>[], movesCaret: boolean): void {
    if (this.#isStale) return;
    try {
      this.#dispatch(splices, movesCaret && this.#view.hasFocus);
    } catch {
      this.#reload(); // A watcher has edited the text during an update of the view.
    }
  }

  #dispatch(splices: readonly Splice<string>[], movesCaret: boolean): void {
    const changes = changesOf(splices, this.#view.state.doc.length);
    let anchor = 0;
    changes.iterChangedRanges((_from, _to, _at, end) => (anchor = end));
    const annotations = [fromText.of(this.#text.isOpen), Transaction.remote.of(true), Transaction.addToHistory.of(false)];
    this.#view.dispatch({ changes, annotations, filter: false, ...(movesCaret && { selection: { anchor }, scrollIntoView: true }) });
  }

  #reload(): void {
    this.#isStale = true;
    queueMicrotask(() => {
      if (!this.#isStale) return;
      this.#isStale = false;
      this.#dispatch([difference(this.#view.state.doc.toString(), this.#text.value)], false);
    });
  }
}

/** Makes an editor show and edit a text. The keys for undo and redo take back only this client's edits. */
export function sharedText(text: SharedText): Extension {
  const isOpen = StateField.define({ create: () => text.isOpen, update: (was, transaction) => transaction.annotation(fromText) ?? was });
  // It is true in any case, so that CodeMirror's own history never runs.
  const revert = (way: "undo" | "redo") => (view: EditorView) => {
    if (!view.state.readOnly && text.isOpen) text[way]();
    return true;
  };
  const [undo, redo] = [revert("undo"), revert("redo")];
  return Prec.high([
    isOpen,
    EditorState.readOnly.computeN([isOpen], (state) => (state.field(isOpen) ? [] : [true])),
    ViewPlugin.define((view) => new Binding(view, text)),
    keymap.of([
      { key: "Mod-z", run: undo, shift: redo },
      { key: "Mod-y", run: redo },
    ]),
    EditorView.domEventHandlers({
      beforeinput: ({ inputType }, view) => (inputType === "historyUndo" && undo(view)) || (inputType === "historyRedo" && redo(view)),
    }),
  ]);
}
