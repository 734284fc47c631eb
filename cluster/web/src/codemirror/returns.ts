import { ChangeSet } from "@codemirror/state";

/** An editor has one character for each line end, and a text may have two. These changes lead from its positions to the editor's. */
export function hideReturns(text: string): ChangeSet {
  const returns = [];
  for (let from = text.indexOf("\r\n"); from >= 0; from = text.indexOf("\r\n", from + 2)) returns.push({ from, to: from + 1 });
  return ChangeSet.of(returns, text.length);
}

/** Returns what an editor shows of a text. */
export function withNewlines(text: string): string {
  return text.replace(/\r\n?/g, "\n");
}
