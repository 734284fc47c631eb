// The picture of silos and links.
import { useRef } from "preact/hooks";

import { bytes, number } from "./units";
import { layout, type Point } from "./overview-layout";
import { useSize } from "./overview-size";
import { blamedBy, type Link, type Snapshot, toneOf, type Traffic, traffic } from "./overview-snapshot";

const linksShown = 60; // Working links only. More would hide each other.
const ratesShown = 10;
const crowdedSiloCount = 16; // silos

/** The selected silo, whose links are shown. Selecting it again shows all links. */
export interface Choice {
  state: Snapshot;
  chosen: string | undefined;
  choose: (id: string) => void;
}

export function Picture({ state: { silos, links, problems }, chosen, choose }: Choice) {
  const { ref, width, height } = useSize<HTMLDivElement>();
  const laidOut = useRef({ shape: "", points: [] as Point[] }); // A change of traffic alone moves nothing.
  const shape = JSON.stringify([width, height, silos.map((s) => s.id), links.map((l) => [l.from, l.to, l.fault])]);
  if (width > 0 && shape !== laidOut.current.shape) laidOut.current = { shape, points: layout(silos.length, links, width, height) };
  const at = (i: number) => laidOut.current.points[i] ?? { x: 0, y: 0 };

  const own = links.filter((l) => !chosen || silos[l.from]?.id === chosen || silos[l.to]?.id === chosen);
  const working = own.filter((l) => !l.fault).sort((a, b) => traffic(b) - traffic(a));
  const [shown, faulty] = [working.slice(0, linksShown), own.filter((l) => l.fault)];
  const maxTraffic = Math.max(1, ...shown.map(traffic));
  const maxGrains = Math.max(1, ...silos.map((s) => s.load?.grains ?? 0));
  const [isCrowded, blamed, names] = [silos.length > crowdedSiloCount, blamedBy(problems), shortNames(silos.map((s) => s.addr))];

  function line(l: Link, thickness: number, opacity: number) {
    const describeTraffic = (from: number, to: number, t: Traffic) =>
      `${silos[from]?.addr ?? ""} → ${silos[to]?.addr ?? ""}: ${number(t.messages_per_s)} messages and ${bytes(t.bytes_per_s)} per second`;
    const [a, b] = [at(l.from), at(l.to)];
    return (
      <line x1={a.x} y1={a.y} x2={b.x} y2={b.y} class={l.fault && "faulty"} stroke-width={thickness} opacity={opacity}>
        <title>{`${describeTraffic(l.from, l.to, l.forth)}\n${describeTraffic(l.to, l.from, l.back)}`}</title>
      </line>
    );
  }

  function along(l: Link, share: number) {
    const [a, b] = [at(l.from), at(l.to)];
    return `translate(${a.x + (b.x - a.x) * share} ${a.y + (b.y - a.y) * share})`;
  }

  function arrow(l: Link) {
    const angle = (Math.atan2(at(l.to).y - at(l.from).y, at(l.to).x - at(l.from).x) * 180) / Math.PI;
    return <polygon points="9,0 -7,7 -7,-7" transform={`${along(l, 0.72)} rotate(${angle})`} />;
  }

  // A label is off centre, because diagonals cross in the middle.
  const label = (l: Link, kind: string, text: string) => (
    <text class={kind} y={4} transform={along(l, 0.44)}>
      {text}
    </text>
  );

  return (
    <section id="map" class="card">
      <h2>
        Silos and links
        {shown.length < working.length && (
          <small>{`the ${shown.length} busiest of ${number(working.length)} links, and all faulty ones`}</small>
        )}
      </h2>
      <div ref={ref}>
        <svg id="graph" role="img" aria-label="The silos and their links. The table of silos has the same figures.">
          {shown.map((l) => line(l, 0.6 + ((isCrowded ? 1 : 4) * traffic(l)) / maxTraffic, isCrowded ? 0.35 : 0.55))}
          {faulty.map((l) => line(l, faulty.length > ratesShown ? 1 : 2.5, 1))}
          {shown.length <= ratesShown && shown.map((l) => label(l, "rate", number(traffic(l)) + "/s"))}
          {faulty.length <= 3 && !isCrowded && faulty.map((l) => label(l, "faulty", l.fault === "one-way" ? "lost this way" : "broken"))}
          {silos.map((s, i) => {
            const r = (isCrowded ? 11 : 22) * Math.max(0.45, Math.sqrt((s.load?.grains ?? 0) / maxGrains));
            const classes = [toneOf(s), s.voter && "voter", blamed.has(s.addr) && "blamed", s.id === chosen && "chosen"];
            return (
              <g
                key={s.id}
                class={classes.filter(Boolean).join(" ")}
                transform={`translate(${at(i).x} ${at(i).y})`}
                onClick={() => choose(s.id)}
              >
                <title>{`${s.addr}: ${s.condition}, ${number(s.slots)} slots, ${number(s.load?.grains)} grains`}</title>
                <circle r={r} />
                <text y={r + 14}>{names[i]}</text>
                {s.condition !== "serving" && (
                  <text class="faulty" y={r + 27}>
                    {s.condition}
                  </text>
                )}
              </g>
            );
          })}
          {faulty.filter((l) => l.fault === "one-way").map(arrow)}
        </svg>
      </div>
      <p class="legend">
        Circle area: active grains. Line width: messages per second. Thick ring: voting silo. Red: faulty. Click a silo to see its links.
      </p>
    </section>
  );
}

/** Leaves out the parts that all addresses share, where there are many or they are long. */
function shortNames(addrs: string[]) {
  if (addrs.length <= crowdedSiloCount && addrs.every((a) => a.length <= 21)) return addrs;
  const parts = addrs.map((a) => a.split(/(?<=[.:-])|(?=[.:-])/));
  const isShared = (at: number) => parts.every((p) => p.length > 1 && p.at(at) === parts[0]?.at(at));
  while (isShared(-1)) for (const p of parts) p.pop();
  while (isShared(0)) for (const p of parts) p.shift();
  return parts.map((p) => p.join(""));
}
