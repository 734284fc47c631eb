// The view Overview. Its problems, totals and tables need only state.json.

import "./work.css";
import { useEffect, useMemo, useState } from "preact/hooks";
import { failureOf, get, type Polled, usePoll } from "./api";
import { WorkLinks } from "./overview-links";
import { Picture } from "./overview-picture";
import { Plots, type Point } from "./overview-plot";
import { type Problem, type Snapshot, toneOf } from "./overview-snapshot";
import { Diverged, Flows, Hot, Regions, Relocations, Silos } from "./overview-tables";
import { type Node, Views } from "./overview-views";
import { Loaded } from "./parts";
import { type Gap, Gaps, Pause, useLast } from "./polling";
import { number, seconds } from "./units";

const every = 1000;
const requestTimeout = 5000;

/** Polls state.json. Unlike usePoll, it gives up on a request soon, because a silo that hangs is a problem to show. */
function useSnapshot(isPaused: boolean) {
  const [latest, setLatest] = useState<{ state?: Snapshot; failure?: string }>({});
  useEffect(() => {
    if (isPaused) return;
    let isStopped = false;
    let timer: number | undefined;
    const poll = async (isFirst: boolean) => {
      const startTime = Date.now();
      if (isFirst || !document.hidden) {
        const news = await get<Snapshot>("state.json", AbortSignal.timeout(requestTimeout)).then(
          (state) => () => ({ state }),
          (error: unknown) => (old: typeof latest) => ({ ...old, failure: failureOf(error).message.slice(0, 300) }),
        );
        if (isStopped) return;
        setLatest(news);
      }
      timer = setTimeout(() => void poll(false), Math.max(50, every - (Date.now() - startTime)));
    };
    void poll(true);
    return () => {
      isStopped = true;
      clearTimeout(timer);
    };
  }, [isPaused]);
  return latest;
}

export function Overview() {
  const [isPaused, setPaused] = useState(false);
  const { state, failure } = useSnapshot(isPaused);
  const problems = failure === undefined ? (state?.problems ?? []) : [noAnswerProblem(failure)];
  const real = problems.filter((p) => p.severity !== "note");
  const calm = state?.settled ? "All is well" : "Checking…";
  const verdict = real.length > 0 ? `${real.length} problem${real.length > 1 ? "s" : ""}` : calm;
  useEffect(() => {
    if (state ?? failure) document.title = `${verdict} · Martinelli`;
  }, [verdict, state, failure]);
  return (
    <div class="overview">
      <div class="bar">
        <h1 id="verdict" aria-live="polite" class={`grow ${real[0]?.severity ?? (state?.settled ? "good" : "note")}`}>
          {verdict}
        </h1>
        <span id="origin" class="dim">
          {state && `as seen from ${state.silos.find((s) => s.self)?.addr ?? "this silo"} at ${new Date(state.at).toLocaleTimeString()}`}
        </span>
        <Pause isPaused={isPaused} onChange={setPaused} />
      </div>
      <ul id="problems">
        {problems.map((p) => (
          <li class={`notice ${p.severity}`}>
            <strong>{p.text}</strong> <span class="dim">{p.advice}</span>
            <div class="links">
              <WorkLinks problem={p} />
            </div>
          </li>
        ))}
      </ul>
      {state && (
        <div class={failure === undefined ? "panels" : "panels stale"}>
          <Totals state={state} />
          <History isPaused={isPaused} />
          <Backup age={state.backup_age_s} />
          <Graph state={state} />
          <Cluster state={state} />
          <Relocations state={state} />
          <div class="columns">
            <Flows state={state} />
            <Hot state={state} />
            {state.silos.length > 1 && <Diverged state={state} />}
            <Regions state={state} />
          </div>
        </div>
      )}
    </div>
  );
}

const noAnswerProblem = (failure: string): Problem => ({
  severity: "critical",
  text: "The silo that serves this page does not answer.",
  advice: `The data shown is out of date. Open the dashboard of another silo. (${failure})`,
});

const totals = {
  grains: "grains",
  calls_per_s: "calls per second",
  waiting: "calls waiting",
  committed_per_s: "commits per second",
  aborted_per_s: "aborts per second",
  retries_per_s: "retries per second",
} as const;

function Totals({ state: { silos, total } }: { state: Snapshot }) {
  const up = silos.filter((s) => toneOf(s) !== "critical" && s.condition !== "not joined").length;
  return (
    <dl id="totals">
      <div class={up < silos.length ? "card critical" : "card"}>
        <dt>silos up</dt>
        <dd>{`${up} of ${silos.length}`}</dd>
      </div>
      {Object.entries(totals).map(([field, title]) => (
        <div key={field} class="card">
          <dt>{title}</dt>
          <dd>{number(total[field as keyof typeof totals])}</dd>
        </div>
      ))}
    </dl>
  );
}

/** A page that live.Handler serves has no api. Then the parts that need it are left out. */
function useOptional<T>(address: string, every: number, isPaused: boolean): Polled<T> | undefined {
  const [isMissing, setMissing] = useState(false);
  const polled = usePoll<T>(isMissing || isPaused ? undefined : address, every);
  const data = useLast(polled.data);
  if (polled.error?.status === 404) setMissing(true);
  return isMissing || polled.error?.status === 404 ? undefined : { ...polled, data };
}

function History({ isPaused }: { isPaused: boolean }) {
  const history = useOptional<{ points: Point[]; gaps: Gap[] }>("api/history", 2000, isPaused);
  const points = useMemo(() => history?.data?.points ?? [], [history?.data]);
  if (!history?.data && !history?.error) return null;
  return (
    <div>
      <Plots points={points} />
      {history.error ? (
        <p class="legend">The plots are out of date: {history.error.message}</p>
      ) : (
        <Gaps class="legend" gaps={history.data?.gaps ?? []} what="The plots lack" />
      )}
    </div>
  );
}

const Backup = ({ age }: { age: number | undefined }) => (
  <section id="backup" class="card">
    <h2>Latest scheduled backup</h2>
    {age === undefined ? (
      <span class="dim">
        No silo reports one. To schedule backups, set <code>BACKUPS</code>.
      </span>
    ) : (
      <span>{seconds(Math.round(age))} ago</span>
    )}
  </section>
);

function Graph({ state }: { state: Snapshot }) {
  const graph = useOptional<Node[]>("api/graph", 0, false);
  if (!graph?.data && !graph?.error) return null;
  return (
    <section class="card">
      <h2>Views and their sources</h2>
      <Loaded from={graph}>{(nodes) => <Views nodes={nodes} flows={state.flows} />}</Loaded>
    </section>
  );
}

function Cluster({ state }: { state: Snapshot }) {
  const [id, setId] = useState<string>();
  const chosen = state.silos.find((s) => s.id === id)?.id;
  const choice = { state, chosen, choose: (next: string) => setId(next === chosen ? undefined : next) };
  return (
    <div class={state.silos.length > 1 ? "cluster" : undefined}>
      {state.silos.length > 1 && <Picture {...choice} />}
      <Silos {...choice} />
    </div>
  );
}
