// Binds a CodeMirror editor (here "view") to a SharedText (editing/text.ts, here "text"). `#save` turns the user's transactions into
// edits of the text, and `#show` turns the text's other changes into transactions. Whenever the two may differ, `#reload` makes the
// view equal to the text again. A text with carriage returns needs its positions mapped: see returns.ts.

import { Annotation, ChangeSet, EditorState, type Extension, Prec, StateField, Text, Transaction } from "@codemirror/state";
import { EditorView, keymap, ViewPlugin, type ViewUpdate } from "@codemirror/view";

import type { SharedText, Splice } from "../editing/index.js";
import { difference, wellFormed } from "../editing/unicode.js";
import { hideReturns, withNewlines } from "./returns.js";

/** Marks the transactions that the binding dispatches, so that they are not saved again. Its value says whether the text is open. */
const fromText = Annotation.define<boolean>();

/** The milliseconds between two keystrokes that undo reverts together. */
const typingPause = 500;

/** Keeps a carriage return as a character, so that positions are those of the text. */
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

/** Keeps the document of a view equal to a text, but for its line ends. Both change in the same step, so no position is ever stale. */
class Binding {
  readonly #view: EditorView;
  readonly #text: SharedText;
  readonly #stops: (() => void)[];
  /** The view differs from the text until the next microtask. A view takes no transaction while it is built or updated. */
  #isStale = false;
  #lastKey = { time: 0, kind: "" };
  /**
   * The text with its carriage returns, as of the view's last change, and the changes that hide them. It is undefined if there are
   * none.
   */
  #original: { doc: Text; hidden: ChangeSet } | undefined;

  constructor(view: EditorView, text: SharedText) {
    this.#view = view;
    this.#text = text;
    this.#stops = [
      text.watch((splices, { cause, origin }) => origin === this || this.#show(splices, cause === "undo" || cause === "redo")),
      text.subscribe(() => text.isOpen || this.#reload()),
    ];
    this.#keep(text.value);
    if (!text.isOpen || view.state.doc.toString() !== withNewlines(text.value)) this.#reload();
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
    const { doc } = this.#original ?? transaction.startState;
    if (this.#isStale || !this.#text.isOpen || doc.length !== this.#text.length) {
      this.#reload();
      return;
    }
    const splices: Splice<string>[] = [];
    const back = this.#original?.hidden.invertedDesc;
    transaction.changes.iterChanges((from, to, _from, _to, lines) => {
      const [at, end] = back ? [back.mapPos(from), back.mapPos(to)] : [from, to];
      splices.push({ at, remove: end - at, insert: lines.toString() });
    });
    const edited = () => changesOf(splices.toReversed(), doc.length).apply(doc).toString();
    const options = { origin: this, undo: this.#undoOf(transaction) };
    try {
      this.#text.edit(splices, options);
      if (this.#original) this.#keep(edited());
      const isJoined = this.#original && this.#original.hidden.newLength !== transaction.newDoc.length; // "\r" has met "\n".
      if (isJoined || splices.some(({ insert }) => insert !== withNewlines(wellFormed(insert)))) this.#reload();
    } catch (error) {
      if (!(error instanceof RangeError)) throw error;
      // The change has split a surrogate pair.
      this.#text.set(edited(), options);
      this.#keep(this.#text.value);
      if (withNewlines(this.#text.value) !== transaction.newDoc.toString()) this.#reload();
    }
  }

  /** Sets `#original` for a new value of the text. */
  #keep(value: string): void {
    this.#original = value.includes("\r") ? { doc: linesOf(value), hidden: hideReturns(value) } : undefined;
  }

  /** Turns splices of the text into changes of the view. */
  #translate(splices: readonly Splice<string>[]): ChangeSet {
    const before = this.#original;
    const { doc } = before ?? this.#view.state;
    const changes = changesOf(splices, doc.length);
    if (!before && !splices.some(({ insert }) => insert.includes("\r"))) return changes;
    this.#keep(changes.apply(doc).toString());
    // In between, each "\r" is a line end of its own.
    const asLines = (text: string) => text.replaceAll("\r", "\n");
    const spliced = changesOf(
      splices.map((splice) => ({ ...splice, insert: asLines(splice.insert) })),
      doc.length,
    );
    const shown = before ? before.hidden.invert(linesOf(asLines(doc.toString()))).compose(spliced) : spliced;
    return this.#original ? shown.compose(this.#original.hidden) : shown;
  }

  /** Decides how undo treats a transaction. Quick keystrokes of one kind, and those of an input method, merge into one step. */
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
      this.#dispatch(this.#translate(splices), movesCaret && this.#view.hasFocus);
    } catch {
      this.#reload(); // A watcher has edited the text during an update of the view.
    }
  }

  #dispatch(changes: ChangeSet, movesCaret: boolean): void {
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
      const [{ doc }, { value }] = [this.#view.state, this.#text];
      this.#keep(value);
      this.#dispatch(changesOf([difference(doc.toString(), withNewlines(value))], doc.length), false);
    });
  }
}

/** Makes an editor show and edit a text. The keys for undo and redo revert only this client's edits. */
export function sharedText(text: SharedText): Extension {
  const isOpen = StateField.define({ create: () => text.isOpen, update: (was, transaction) => transaction.annotation(fromText) ?? was });
  // The command always returns true, so that CodeMirror's own history never runs.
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
