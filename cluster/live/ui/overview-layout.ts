// The force-directed layout. All silos repel each other. A link that works is a spring, which is shorter the more it
// carries. So a silo that is cut off drifts to the edge, and the sides of a partition move apart.
import { type Link, traffic } from "./overview-snapshot";

export interface Point {
  x: number;
  y: number;
}

type Body = Point & { force: Point };

const steps = 250;

/** Returns a point for each of n silos. It begins at the same places each time, so the picture changes only when the cluster does. */
export function layout(n: number, links: Link[], width: number, height: number): Point[] {
  const bodies = Array.from({ length: n }, (_, i): Body => {
    const radius = Math.sqrt((i + 0.5) / n);
    const angle = i * 2.39996; // the golden angle, which spreads the points evenly
    return { x: radius * Math.cos(angle), y: radius * Math.sin(angle), force: { x: 0, y: 0 } };
  });
  const springs = links.filter((l) => !l.fault);
  const maximum = Math.max(1, ...springs.map(traffic));
  function pull(a: Body | undefined, b: Body | undefined, force: (distance: number) => number) {
    if (!a || !b) return;
    const [dx, dy] = [b.x - a.x, b.y - a.y];
    const d = Math.hypot(dx, dy) || 1e-6;
    const f = force(d) / d / n;
    a.force.x += f * dx;
    a.force.y += f * dy;
    b.force.x -= f * dx;
    b.force.y -= f * dy;
  }
  for (let step = 0; step < steps; step++) {
    for (const b of bodies) b.force = { x: -0.6 * b.x, y: -0.6 * b.y };
    for (let i = 0; i < n; i++) for (let j = 0; j < i; j++) pull(bodies[i], bodies[j], (d) => -1 / d);
    for (const l of springs) pull(bodies[l.from], bodies[l.to], (d) => d * (0.5 + 0.3 * Math.sqrt(traffic(l) / maximum)));
    const limit = 0.1 * (1 - step / steps);
    for (const b of bodies) {
      const share = Math.min(0.5, limit / (Math.hypot(b.force.x, b.force.y) || 1));
      b.x += share * b.force.x;
      b.y += share * b.force.y;
    }
  }
  const margin = Math.min(70, width / 6);
  fit(bodies, "x", margin, width - margin);
  fit(bodies, "y", 32, height - 58);
  return bodies;
}

function fit(points: Point[], axis: keyof Point, from: number, to: number) {
  const values = points.map((p) => p[axis]);
  const low = Math.min(...values);
  const span = Math.max(...values) - low;
  for (const p of points) p[axis] = from + (to - from) * (span > 1e-3 ? (p[axis] - low) / span : 0.5);
}
