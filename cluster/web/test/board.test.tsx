// Parts of samples/board that need neither a silo nor a browser.
import assert from "node:assert/strict";
import { test } from "node:test";

import { renderToStaticMarkup } from "react-dom/server";

import type { OpenBoard } from "../../../samples/board/web/board.js";
import { SearchBar } from "../../../samples/board/web/Search.js";

test("the filter of a board shows its member, also one who has left", () => {
  const board = { roles: new Map([["ada", "owner"]]) } as unknown as OpenBoard;
  const options = (assignee: string) => {
    const search = { words: "", setWords: () => undefined, assignee, setAssignee: () => undefined, finds: () => true };
    const html = renderToStaticMarkup(<SearchBar board={board} search={search} />);
    return Array.from(html.matchAll(/( selected="")?>(\w+)<\/option>/g), ([, selected, name = ""]) => (selected ? `[${name}]` : name));
  };
  assert.deepEqual(options(""), ["[Everybody]", "ada"]);
  assert.deepEqual(options("ada"), ["Everybody", "[ada]"]);
  assert.deepEqual(options("bob"), ["Everybody", "ada", "[bob]"]);
});
