// The part of the application that edits. It is loaded by the tests that need it.
import { EditorView } from "@codemirror/view";
import type { Client } from "@martinelli/client";
import { sharedCarets, sharedText } from "@martinelli/client/codemirror";
import { openList, openText, type SharedMovableList, type SharedText, together } from "@martinelli/client/editing";
import { enter } from "@martinelli/client/presence";

import { Carets, Columns, Texts } from "../../app.js";

export async function edit(client: Client, key: string) {
  const column = (name: string) => openList(client, Columns(`${key}/${name}`));
  const [text, todo, done] = await Promise.all([openText(client, Texts(key)), column("todo"), column("done")]);
  const extensions = [sharedText(text), sharedCarets(text, enter(client, Carets(key)), { name: "" })];
  const view = new EditorView({ doc: text.value, extensions, parent: document.body });
  globalThis.editor = { text, todo, done, view, together };
}

declare global {
  var editor: { text: SharedText; view: EditorView; together: typeof together } & Record<"todo" | "done", SharedMovableList<string>>;
}
