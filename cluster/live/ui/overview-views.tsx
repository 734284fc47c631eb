// The graph of views. Data flows from left to right: each view is one layer beyond the furthest of its inputs.
import { href } from "./router";
import { number, seconds } from "./units";
import { type Flow, flowTones } from "./overview-snapshot";

export interface Node {
  name: string;
  inputs: string[];
}

const [boxWidth, boxHeight, layerWidth, rowHeight] = [176, 42, 228, 54];
const longestName = 22;

/** Assigns each node a layer, and the first free row at or below the row of its first input. Unconnected subgraphs do not overlap. */
function place(nodes: Node[]) {
  const byName = new Map(nodes.map((n) => [n.name, n]));
  const places = new Map<string, { layer: number; row: number }>();
  const free: number[] = []; // the first free row of each layer
  function visit(name: string, top: number) {
    let at = places.get(name);
    if (at) return at;
    places.set(name, (at = { layer: 0, row: top })); // This also ends a cycle.
    const inputs = (byName.get(name)?.inputs ?? []).map((input) => visit(input, top));
    at.layer = Math.max(0, ...inputs.map((input) => input.layer + 1));
    at.row = Math.max(inputs[0]?.row ?? top, free[at.layer] ?? 0);
    free[at.layer] = at.row + 1;
    return at;
  }
  const read = new Set(nodes.flatMap((n) => n.inputs));
  for (const n of [...nodes.filter((n) => !read.has(n.name)), ...nodes]) visit(n.name, Math.max(0, ...free));
  const corner = (name: string) => ({ x: 1 + visit(name, 0).layer * layerWidth, y: 1 + visit(name, 0).row * rowHeight });
  return { corner, width: (free.length - 1) * layerWidth + boxWidth + 2, height: (Math.max(...free) - 1) * rowHeight + boxHeight + 2 };
}

export function Views({ nodes, flows }: { nodes: Node[]; flows: Flow[] }) {
  if (nodes.length === 0) return <p class="none">The application declares no views.</p>;
  const { corner, width, height } = place(nodes);
  function edge(from: string, to: string) {
    const [a, b] = [corner(from), corner(to)];
    const [x1, y1, x2, y2] = [a.x + boxWidth, a.y + boxHeight / 2, b.x, b.y + boxHeight / 2];
    return <path d={`M${x1} ${y1}C${x1 + 30} ${y1} ${x2 - 30} ${y2} ${x2} ${y2}m-6 -4l6 4l-6 4`} />;
  }
  return (
    <div class="limited">
      <svg id="views" width={width} height={height}>
        {nodes.flatMap((n) => n.inputs.map((input) => edge(input, n.name)))}
        {nodes.map(({ name, inputs }) => {
          const flow = flows.find((f) => f.name === name);
          const state = !flow
            ? inputs.length > 0
              ? "idle"
              : "source"
            : flow.state === "lagging"
              ? `lags by ${seconds(flow.lag_s)}`
              : flow.state;
          return (
            <a key={name} href={href(["data", name])} class={flow ? flowTones[flow.state] : "note"}>
              <title>{[name, inputs.length > 0 && `reads ${inputs.join(", ")}`, flow?.failure].filter(Boolean).join("\n")}</title>
              <g transform={`translate(${corner(name).x} ${corner(name).y})`}>
                <rect width={boxWidth} height={boxHeight} rx={6} />
                <text x={10} y={18}>
                  {name.length > longestName ? "…" + name.slice(1 - longestName) : name}
                </text>
                <text x={10} y={33} class="state">
                  {flow?.state === "running" ? `running, ${number(flow.elements_per_s)} elements/s` : state}
                </text>
              </g>
            </a>
          );
        })}
      </svg>
    </div>
  );
}
