// The runs of one saga.

import { type Kind, usePoll } from "./api";
import { KeyText, Loaded, Table, Tabs } from "./parts";
import { go, href, url, useRoute } from "./router";
import { moment } from "./units";
import { count, every, here, Pages, Phase, sagaName, type Status, waitOf } from "./background-status";

const selections = { unfinished: "Unfinished", stuck: "Stuck", finished: "Finished" };

export function Runs({ saga: { name: kind } }: { saga: Kind }) {
  const { which = "unfinished", after } = useRoute().query;
  const page = usePoll<{ runs: Status[]; total: number; next?: string }>(url("api/runs", { kind, which, after }), every);
  const isFinished = which === "finished";
  return (
    <>
      <div class="bar">
        <h1 class="grow">{sagaName(kind)}</h1>
        <a class="button" href={href(["data", kind])}>
          Search their data
        </a>
        <form
          onSubmit={(e) => {
            e.preventDefault();
            go(here({ kind, key: new FormData(e.currentTarget).get("id") as string }));
          }}
        >
          <input name="id" aria-label="The id of a run" placeholder="The id of a run" required autocomplete="off" /> <button>Open</button>
        </form>
      </div>
      <Tabs
        label="Runs"
        tabs={Object.entries(selections).map(([name, title]) => ({ title, href: here({ kind, which: name }), isCurrent: name === which }))}
      />
      <Loaded from={page}>
        {({ runs, total, next }) => (
          <>
            <Table
              head={["Run", "State", ...(isFinished ? ["Started", "Ended", "Cause"] : ["Step", "Waits for", "Started", "Last error"])]}
              empty={`There are no ${which} runs.`}
            >
              {runs.map((s) => (
                <tr key={s.id}>
                  <td class="prose id">
                    <a href={here({ kind, key: s.id })}>
                      <KeyText text={s.id} />
                    </a>
                  </td>
                  <td>
                    <Phase status={s} />
                  </td>
                  {!isFinished && <td>{s.step}</td>}
                  {!isFinished && <td title={s.wakes && `until ${moment(s.wakes)}`}>{waitOf(s)}</td>}
                  <td>{moment(s.started)}</td>
                  {isFinished && <td>{moment(s.ended)}</td>}
                  <td class="prose">{isFinished ? s.cause : (s.problem ?? s.cause)}</td>
                </tr>
              ))}
            </Table>
            <Pages next={next}>{count(total, "run")}</Pages>
          </>
        )}
      </Loaded>
    </>
  );
}
