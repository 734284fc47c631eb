// The force-directed layout. All silos repel each other. A link that works is a spring, which is shorter the more it
// carries. So a silo that is cut off drifts to the edge, and the sides of a partition move apart.

const steps = 250;

// layout returns a point for each silo, within width and height. It begins at the same places each time, so that the
// picture changes only when the cluster does.
export function layout(silos, links, width, height) {
	const n = silos.length;
	const points = silos.map((_, i) => {
		const radius = Math.sqrt((i + 0.5) / n), angle = i * 2.39996; // a sunflower
		return {x: radius * Math.cos(angle), y: radius * Math.sin(angle)};
	});
	const springs = links.filter(l => !l.fault);
	const most = Math.max(1, ...springs.map(traffic));
	for (let step = 0; step < steps; step++) {
		const forces = points.map(p => ({x: -0.6 * p.x, y: -0.6 * p.y}));
		const pull = (i, j, force) => {
			const dx = points[j].x - points[i].x, dy = points[j].y - points[i].y, d = Math.hypot(dx, dy) || 1e-6, f = force(d) / d / n;
			forces[i].x += f * dx; forces[i].y += f * dy;
			forces[j].x -= f * dx; forces[j].y -= f * dy;
		};
		for (let i = 0; i < n; i++) for (let j = 0; j < i; j++) pull(i, j, d => -1 / d);
		for (const l of springs) pull(l.from, l.to, d => d * (0.5 + 0.3 * Math.sqrt(traffic(l) / most)));
		const limit = 0.1 * (1 - step / steps);
		points.forEach((p, i) => {
			const share = Math.min(0.5, limit / (Math.hypot(forces[i].x, forces[i].y) || 1));
			p.x += share * forces[i].x; p.y += share * forces[i].y;
		});
	}
	fit(points, "x", Math.min(70, width / 6), width - Math.min(70, width / 6));
	fit(points, "y", 32, height - 58);
	return points;
}

export const traffic = l => l.forth.messages_per_s + l.back.messages_per_s;

function fit(points, axis, from, to) {
	const values = points.map(p => p[axis]), low = Math.min(...values), span = Math.max(...values) - low;
	for (const p of points) p[axis] = from + (to - from) * (span > 1e-3 ? (p[axis] - low) / span : 0.5);
}
