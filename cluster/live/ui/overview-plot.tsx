// The plots of the last minutes.
import { useEffect, useRef } from "preact/hooks";
import uPlot from "uplot";
import "uplot/dist/uPlot.min.css";

import { number, seconds } from "./units";
import { useSize } from "./overview-size";

type Figure = "calls" | "commits" | "aborts" | "requests" | "failures" | "p50" | "p99";

/** An activity.Point. */
export type Point = { at: number } & Record<Figure, number | null>;

interface Chart {
  title: string;
  format: (x: number | null | undefined) => string;
  /** The CSS variable with the colour of each figure. */
  lines: Partial<Record<Figure, string>>;
}

const charts: Chart[] = [
  {
    title: "Grain calls and transactions per second",
    format: number,
    lines: { calls: "--accent", commits: "--good", aborts: "--critical" },
  },
  { title: "API and device requests per second", format: number, lines: { requests: "--accent", failures: "--critical" } },
  { title: "Latency of requests", format: seconds, lines: { p50: "--accent", p99: "--warning" } },
];

const height = 150;
const shortestSpan = 120; // seconds

export function Plots({ points }: { points: Point[] }) {
  return (
    <div id="plots">
      {charts.map((chart) => (
        <Plot key={chart.title} chart={chart} points={points} />
      ))}
    </div>
  );
}

function Plot({ chart, points }: { chart: Chart; points: Point[] }) {
  const { ref, width } = useSize<HTMLDivElement>();
  const plot = useRef<uPlot>(null);
  useEffect(() => {
    if (!ref.current) return;
    const made = (plot.current = new uPlot(optionsOf(chart), [[]], ref.current));
    const scheme = matchMedia("(prefers-color-scheme: dark)");
    const recolour = () => made.redraw();
    scheme.addEventListener("change", recolour);
    return () => {
      scheme.removeEventListener("change", recolour);
      made.destroy();
    };
  }, [chart, ref]);
  useEffect(() => plot.current?.setSize({ width: Math.max(100, width), height }), [width]);
  useEffect(() => {
    const figures = Object.keys(chart.lines) as Figure[];
    plot.current?.setData([points.map((p) => p.at), ...figures.map((figure) => points.map((p) => p[figure]))]);
  }, [chart, points]);
  return (
    <section class="card">
      <h2>{chart.title}</h2>
      <div ref={ref} class="plot" />
    </section>
  );
}

function optionsOf({ format, lines }: Chart): uPlot.Options {
  const colour = (name: string) => () => getComputedStyle(document.documentElement).getPropertyValue(name);
  const axis = { stroke: colour("--dim"), font: "11px system-ui, sans-serif", ticks: { show: false } };
  const clock = (at: number) => new Date(at * 1000).toLocaleTimeString(undefined, { hour: "2-digit", minute: "2-digit", hourCycle: "h23" });
  return {
    width: 100,
    height,
    cursor: { y: false, drag: { x: false, y: false } },
    legend: { markers: { stroke: (_, series) => `var(${Object.values(lines)[series - 1] ?? "--dim"})` } },
    scales: {
      x: { range: (_, first, last) => [Math.min(first, last - shortestSpan), last] },
      y: { range: (_, __, maximum) => [0, maximum > 0 ? maximum * 1.1 : 1] },
    },
    axes: [
      { ...axis, size: 24, grid: { show: false }, incrs: [60, 120, 300], values: (_, ticks) => ticks.map(clock) },
      { ...axis, size: 52, grid: { stroke: colour("--rule"), width: 1 }, values: (_, ticks) => ticks.map(format) },
    ],
    series: [
      {},
      ...Object.entries(lines).map(([label, name]): uPlot.Series => ({
        label,
        stroke: colour(name),
        width: 1.5,
        points: { size: 3, fill: colour(name), show: true },
        // Without the cursor, the legend shows the latest value.
        value: (plot, value, series, at) => format(at == null ? plot.data[series]?.[plot.data[0].length - 1] : value),
      })),
    ],
  };
}
