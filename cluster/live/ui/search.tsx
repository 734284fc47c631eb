// The search of a kind's values. It runs while its results are on the page.

import { useEffect, useRef, useState } from "preact/hooks";
import { failureOf, type Json, type Kind, send } from "./api";
import { count } from "./background-status";
import { KeyText, Table } from "./parts";
import { go, href, url } from "./router";
import { InlineValue, keyAddress } from "./values";

interface Match {
  key: string;
  hits: { state?: string; event?: number; excerpts?: { path: string; text: string }[]; value?: Json }[];
  more?: number;
}

/** A line of the answer. The counts are those of one request. */
interface Progress {
  waiting?: boolean;
  searched: number;
  last?: string | undefined;
  match?: Match;
  unread?: number;
  problem?: string | undefined;
  end?: "done" | "limit" | "error" | "stopped" | undefined;
  error?: string | undefined;
}

/** A search with all its continuations. */
interface Search extends Progress {
  matches: Match[];
}

/** Passes on the lines of an answer, as many at a time as have arrived. */
async function readLines(address: string, signal: AbortSignal, onLines: (lines: Progress[]) => void): Promise<void> {
  const reader = (await send(address, { signal })).body?.pipeThrough(new TextDecoderStream()).getReader();
  let rest = "";
  for (let chunk = await reader?.read(); chunk?.value !== undefined; chunk = await reader?.read()) {
    const lines = (rest + chunk.value).split("\n");
    rest = lines.pop() ?? "";
    onLines(lines.map((line) => JSON.parse(line) as Progress));
  }
}

function useSearch(kind: string, text: string) {
  const [search, setSearch] = useState<Search>({ searched: 0, matches: [] });
  const running = useRef<AbortController>(undefined);

  const resume = async (before: Search) => {
    running.current?.abort();
    running.current = new AbortController();
    const { signal } = running.current;

    let now: Search = { ...before, end: undefined, error: undefined };
    const update = (changes: Partial<Search>) => {
      now = { ...now, ...changes };
      if (!signal.aborted) setSearch(now);
    };
    const add = (line: Progress) =>
      update({
        ...line,
        waiting: line.waiting ?? false,
        searched: before.searched + line.searched,
        unread: (before.unread ?? 0) + (line.unread ?? 0),
        matches: line.match ? [...now.matches, line.match] : now.matches,
      });

    update({});
    try {
      await readLines(url("api/search", { kind, text, after: before.last }), signal, (lines) => lines.forEach(add));
      if (!now.end) update({ end: "error", error: "The silo has ended the search early." });
    } catch (error) {
      update({ end: "error", error: failureOf(error).message });
    }
  };

  const stop = () => {
    running.current?.abort();
    setSearch((old) => ({ ...old, end: old.end ?? "stopped" }));
  };

  const first = useRef(() => resume(search));
  useEffect(() => {
    void first.current();
    return () => running.current?.abort();
  }, []);

  return { search, stop, resume: () => void resume(search) };
}

/** The form of a search, with its results if there is a text. */
export function ValueSearch({ kind, text }: { kind: Kind; text: string | undefined }) {
  const [round, setRound] = useState(0);
  const submit = (typed: string) => {
    if (typed === text) setRound(round + 1);
    else go(href(["data", kind.name], { find: typed || undefined }));
  };

  const label = "An e-mail address, a name, a part of an id…";
  return (
    <>
      <form
        class="bar"
        role="search"
        onSubmit={(e) => {
          e.preventDefault();
          submit((new FormData(e.currentTarget).get("find") as string).trim());
        }}
      >
        <input key={text} type="search" name="find" aria-label="Search values" placeholder={label} defaultValue={text} autocomplete="off" />
        <button class="primary">Search values</button>
        {text !== undefined && (
          <a class="button" href={href(["data", kind.name])}>
            Show all
          </a>
        )}
      </form>
      {text !== undefined && <Results key={`${round} ${text}`} kind={kind} text={text} />}
    </>
  );
}

const endings = {
  done: "The search is complete.",
  limit: "The limit is reached.",
  stopped: "You have stopped the search.",
  error: "The search is incomplete.",
};

function Results({ kind, text }: { kind: Kind; text: string }) {
  const { search, stop, resume } = useSearch(kind.name, text);
  const { matches, end } = search;
  const hasGaps = end === "done" && !!search.unread;
  const state = end ? endings[hasGaps ? "error" : end] : search.waiting ? "Waiting for other searches…" : "Searching…";
  const noMatch = hasGaps ? "Nothing that could be read matches." : end === "done" ? "Nothing matches." : "Nothing has matched so far.";
  const found = `${matches.length.toLocaleString("en")} ${matches.length === 1 ? "match" : "matches"} in ${count(search.searched, "key")}.`;

  return (
    <>
      <div class="bar">
        {!end && <progress aria-label="Searching" />}
        <span class="dim grow" role="status" aria-busy={!end}>
          {found} {state}
        </span>
        {end !== "done" && <button onClick={end ? resume : stop}>{end ? "Continue" : "Stop"}</button>}
      </div>
      {search.error && (
        <p class="notice critical" role="alert">
          {search.error}
        </p>
      )}
      {!!search.unread && <p class="notice warning">{`${count(search.unread, "key")} could not be searched in full. ${search.problem}`}</p>}
      <Table head={["key", "match", "value"]} empty={noMatch}>
        {matches.map((match) => (
          <MatchRows key={match.key} kind={kind} match={match} />
        ))}
      </Table>
    </>
  );
}

function MatchRows({ kind, match: { key, hits, more } }: { kind: Kind; match: Match }) {
  const address = key === "" ? href(["data", kind.name], { key }) : keyAddress(key);
  return (
    <>
      {hits.map(({ state, event, excerpts = [], value }, i) => (
        <tr key={i} class="hit">
          {i === 0 && (
            <td rowSpan={hits.length}>
              <a href={address}>
                <KeyText text={key} />
              </a>
              {more && <p class="none">{`and ${count(more, "more value")}`}</p>}
            </td>
          )}
          <td>
            {excerpts.map(({ path, text }, at) => (
              <div key={at}>
                <small>{[state, event, path].filter(Boolean).join(".")}</small> <mark>{text}</mark>
              </div>
            ))}
            {excerpts.length === 0 && <small>the key</small>}
          </td>
          <td>
            {value === undefined ? (
              <span class="dim">It is too long to show here.</span>
            ) : (
              <code>
                <InlineValue value={value} />
              </code>
            )}
          </td>
        </tr>
      ))}
    </>
  );
}
