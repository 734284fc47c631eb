// Carriage returns. CodeMirror counts a line end as one character, but a shared text may contain "\r\n", so their positions differ.

import { ChangeSet } from "@codemirror/state";

/** Returns the changes that delete the "\r" of each "\r\n". They map positions of the text to those of the editor. */
export function hideReturns(text: string): ChangeSet {
  const returns = [];
  for (let from = text.indexOf("\r\n"); from >= 0; from = text.indexOf("\r\n", from + 2)) returns.push({ from, to: from + 1 });
  return ChangeSet.of(returns, text.length);
}

/** Returns what an editor shows of a text. */
export function withNewlines(text: string): string {
  return text.replace(/\r\n?/g, "\n");
}
