// The search and the filter of a board. The browser runs both queries on its own copy, so they work offline.
import { from, type Query } from "@martinelli/client";
import { usePages } from "@martinelli/client/react";
import { useState } from "react";

import { Assignees, Titles } from "../grain_gen.js";
import type { OpenBoard } from "./board.js";

const mostCards = 10_000;

/** A query has at most 100 words, and a longer text could have more. */
const longestSearch = 200;

/** Returns the cards that a query of a map finds. It is undefined without a query, and before the first answer. */
function useCards(query: Query<{ key: string; value: string }> | null): Set<string> | undefined {
  const { items, total } = usePages(query, mostCards);
  return total === undefined ? undefined : new Set(items.map(({ key }) => key));
}

export function useSearch(board: string) {
  const [words, setWords] = useState("");
  const [assignee, setAssignee] = useState("");
  const titled = useCards(words ? from(Titles(board)).where({ field: "value", words }) : null);
  const assigned = useCards(assignee ? from(Assignees(board)).where({ field: "value", eq: assignee }) : null);
  return { words, setWords, assignee, setAssignee, finds: (card: string) => (titled?.has(card) ?? true) && (assigned?.has(card) ?? true) };
}

export function SearchBar({ board, search }: { board: OpenBoard; search: ReturnType<typeof useSearch> }) {
  const { words, setWords, assignee, setAssignee } = search;
  // The filter stays when its member leaves the board, so its option must stay too.
  const users = new Set([...board.roles.keys(), assignee].filter(Boolean));
  const showAll = () => {
    setWords("");
    setAssignee("");
  };
  return (
    <div className="search" role="search">
      <input
        name="search"
        aria-label="Search the cards"
        placeholder="Search the cards"
        maxLength={longestSearch}
        value={words}
        onChange={(event) => setWords(event.target.value)}
      />
      <select name="filter" aria-label="Whose cards to show" value={assignee} onChange={(event) => setAssignee(event.target.value)}>
        <option value="">Everybody</option>
        {[...users].sort().map((user) => (
          <option key={user}>{user}</option>
        ))}
      </select>
      {(words || assignee) && (
        <button id="show-all" onClick={showAll}>
          Show all
        </button>
      )}
    </div>
  );
}
