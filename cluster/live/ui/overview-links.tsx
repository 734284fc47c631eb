// The links from a health warning to the work that it is about.

import { useConfig, usePoll } from "./api";
import { here, type Status } from "./background-status";
import type { Problem } from "./overview-snapshot";
import { url } from "./router";

const runsNamed = 3;
const every = 5000;

export function WorkLinks({ problem: { area, name = "" } }: { problem: Problem }) {
  const { values, changes } = useConfig();
  if (!values) return null;

  switch (area) {
    case "saga":
      return <StuckRuns kind={`saga:${name}`} />;
    case "durable call":
    case "reminder":
      return <a href={here({ method: name })}>{area === "reminder" ? "Show the reminders" : "Show the calls"}</a>;
    case "dead letter":
      return changes ? <a href={here({ letters: "1" })}>Show the dead letters</a> : null;
    default:
      return null;
  }
}

function StuckRuns({ kind }: { kind: string }) {
  const { runs = [], total = 0 } = usePoll<{ runs: Status[]; total: number }>(url("api/runs", { kind, which: "stuck" }), every).data ?? {};
  return (
    <>
      {runs.slice(0, runsNamed).map(({ id }) => (
        <a key={id} href={here({ kind, key: id })}>
          Open the run {id}
        </a>
      ))}
      {total > runsNamed && <a href={here({ kind, which: "stuck" })}>Show all stuck runs</a>}
      {total === 0 && <a href={here({ kind })}>Show the runs</a>}
    </>
  );
}
