// The tables of the overview.

import { Table } from "./parts";
import { bytes, number, seconds } from "./units";
import type { Choice } from "./overview-picture";
import { blamedBy, flowTones, type Silo, type Snapshot, type Tone, toneOf } from "./overview-snapshot";

const rowsShown = 200;

type Cell = string | { text: string; tone?: Tone; title?: string };

interface FiguresProps {
  id: string;
  title: string;
  /** A heading that begins with # marks a numeric column. */
  head: string[];
  rows: Cell[][];
  empty: string;
  class?: string;
}

const alignment = (heading = "") => (heading.startsWith("#") ? "number" : "");

const headOf = (head: string[]) =>
  head.map((text) => (
    <th scope="col" class={alignment(text)}>
      {text.replace("#", "")}
    </th>
  ));

const cellsOf = (head: string[], row: Cell[]) =>
  row.map((cell, i) => {
    const { text, tone = "", title = text } = typeof cell === "string" ? { text: cell } : cell;
    return (
      <td class={`${alignment(head[i])} ${tone}`} title={title}>
        {text}
      </td>
    );
  });

const Figures = ({ id, title, head, rows, empty, class: style = "card" }: FiguresProps) => (
  <section id={id} class={style}>
    <h2>{title}</h2>
    <Table head={headOf(head)} empty={empty}>
      {rows.slice(0, rowsShown).map((row) => (
        <tr>{cellsOf(head, row)}</tr>
      ))}
    </Table>
  </section>
);

function roleOf(s: Silo) {
  if (s.leads) return s.leads_ledger ? "leader of both logs" : "membership leader";
  return s.leads_ledger ? "ledger leader" : s.voter ? "voter" : "";
}

export function Silos({ state, chosen, choose }: Choice) {
  const blamed = blamedBy(state.problems);
  const rank = (s: Silo) => (toneOf(s) === "critical" ? 0 : blamed.has(s.addr) ? 1 : toneOf(s) === "good" ? 3 : 2);
  const head = ["Silo", "State", "Role", "#Slots", "#Grains", "#Calls/s", "#Commits/s", "#Aborts/s"];
  const rowOf = (s: Silo): Cell[] => [
    { text: s.addr, title: [s.addr, `store ${s.id}`, s.version, ...Object.entries(s.labels ?? {}).map((l) => l.join("="))].join("\n") },
    { text: s.condition, tone: toneOf(s) },
    roleOf(s),
    number(s.slots) + (s.moving ? ` (${number(s.moving)} moving)` : ""),
    ...[s.load?.grains, s.load?.calls_per_s, s.load?.committed_per_s, s.load?.aborted_per_s].map(number),
  ];
  return (
    <div id="members" class="card">
      <section id="silos">
        <h2>Silos</h2>
        <Table head={headOf(head)} empty="No silos are known.">
          {[...state.silos]
            .sort((a, b) => rank(a) - rank(b))
            .map((s) => (
              <tr
                key={s.id}
                class={s.id === chosen ? "chosen" : undefined}
                tabIndex={0}
                onClick={() => choose(s.id)}
                onKeyDown={(e) => e.key === "Enter" && choose(s.id)}
              >
                {cellsOf(head, rowOf(s))}
              </tr>
            ))}
        </Table>
      </section>
      {chosen !== undefined && <Links state={state} at={state.silos.findIndex((s) => s.id === chosen)} />}
    </div>
  );
}

function Links({ state: { silos, links }, at }: { state: Snapshot; at: number }) {
  const own = links.filter((l) => l.from === at || l.to === at).sort((a, b) => Number(!a.fault) - Number(!b.fault));
  const rows = own.map((l): Cell[] => [
    silos[l.from + l.to - at]?.addr ?? "",
    { text: l.fault ?? "works", tone: l.fault ? "critical" : "good" },
    ...(l.from === at ? [l.forth, l.back] : [l.back, l.forth]).flatMap((t) => [number(t.messages_per_s), bytes(t.bytes_per_s)]),
    seconds(l.fault ? null : l.round_trip_s),
  ]);
  const head = ["Peer", "State", "#Sent/s", "#Bytes/s", "#Received/s", "#Bytes/s", "#Round trip"];
  return <Figures id="links" class="" title={`Links of ${silos[at]?.addr ?? ""}`} head={head} rows={rows} empty="No links are known." />;
}

export function Flows({ state }: { state: Snapshot }) {
  const rows = state.flows.map((f): Cell[] => [
    { text: f.name, title: `${f.name} (${f.operator})` },
    { text: f.state, tone: flowTones[f.state], title: [f.failure ?? f.state, ...(f.where ?? [])].join("\n") },
    { text: f.runs_on.length > 1 ? `${f.runs_on.length} silos` : (f.runs_on[0] ?? "–"), title: f.runs_on.join("\n") },
    number(f.elements_per_s),
    seconds(f.lag_s),
  ]);
  return (
    <Figures
      id="flows"
      title="Flows"
      head={["Output", "State", "Runs on", "#Elements/s", "#Lag"]}
      rows={rows}
      empty="No flows are running."
    />
  );
}

export function Hot({ state }: { state: Snapshot }) {
  const hidden: Cell = { text: "hidden", tone: "note", title: "Keys may be personal data. Config.Live.Keys shows them." };
  const rows = state.hot.map((g) => [number(g.calls_per_s), g.kind, g.key_hidden ? hidden : (g.key ?? ""), g.silo]);
  return (
    <Figures
      id="hot"
      title="Hot grains (sampled)"
      head={["#Calls/s", "Kind", "Key", "Silo"]}
      rows={rows}
      empty="There are no hot grains."
    />
  );
}

export function Relocations({ state }: { state: Snapshot }) {
  if (!state.relocations) return null;
  const rows = state.relocations.map((r) => [r.kind, r.with_ledger ? "to its ledger’s leader" : "back to all silos", r.because]);
  return (
    <Figures
      id="relocations"
      title="Grains that have followed their transactions"
      head={["Kind", "Moved", "Because"]}
      rows={rows}
      empty="No kind has moved."
    />
  );
}

export function Diverged({ state }: { state: Snapshot }) {
  const rows = state.diverged.map((d): Cell[] => [
    d.to,
    d.from,
    number(d.pending),
    number(d.differing),
    { text: seconds(d.seconds), tone: "warning" },
  ]);
  const head = ["Silo", "Lags behind", "#Changes", "#Variables", "#Duration"];
  return (
    <Figures
      id="diverged"
      title="Replication lag of variables"
      head={head}
      rows={rows}
      empty="No running replica lags by more than a second."
    />
  );
}

export function Regions({ state }: { state: Snapshot }) {
  if (!state.region) return null;
  const tones: Record<string, Tone> = { works: "good", removed: "note", silent: "critical", paused: "critical" };
  const rows = state.region.links.map((l): Cell[] => [
    l.region,
    { text: l.state, tone: tones[l.state] ?? "warning", title: l.problem ?? l.state },
    seconds(l.state === "removed" || l.state === "unknown" ? null : l.lag_s),
    number(l.behind),
    number(l.ahead),
  ]);
  return (
    <Figures
      id="regions"
      title="Links from other regions"
      head={["Region", "Link", "#Lag", "#Behind", "#Ahead"]}
      rows={rows}
      empty="No links are known."
    />
  );
}
