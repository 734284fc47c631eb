// The picture of silos and links.
import {layout, traffic} from "./layout.js";
import {blamedBy, bytes, number, svg, tone} from "./show.js";

const linksShown = 60; // that work; more would hide each other
const ratesShown = 10;
const crowd = 16; // silos

let points = [], laidOutFor = "";

export function drawGraph({silos, links, problems}, chosen, choose) {
	const node = document.getElementById("graph"), {width, height} = node.getBoundingClientRect();
	const shape = JSON.stringify([width, silos.map(s => s.id), links.map(l => [l.from, l.to, l.fault])]);
	if (shape != laidOutFor) [points, laidOutFor] = [layout(silos, links, width, height), shape];

	const own = links.filter(l => chosen == null || silos[l.from].id == chosen || silos[l.to].id == chosen);
	const working = own.filter(l => !l.fault).sort((a, b) => traffic(b) - traffic(a));
	const shown = working.slice(0, linksShown), faulty = own.filter(l => l.fault), most = Math.max(1, ...shown.map(traffic));
	document.getElementById("shown").textContent = shown.length < working.length ? `the ${shown.length} busiest of ${number(working.length)} links, and all faulty ones` : "";

	const grains = Math.max(1, ...silos.map(s => s.load?.grains ?? 0)), crowded = silos.length > crowd, largest = crowded ? 11 : 22;
	const blamed = blamedBy(problems);
	const names = shortNames(silos.map(s => s.addr));
	node.replaceChildren(
		...shown.map(l => line(l, silos, {"stroke-width": 0.6 + (crowded ? 1 : 4) * traffic(l) / most, opacity: crowded ? 0.35 : 0.55})),
		...faulty.map(l => line(l, silos, {class: "faulty", "stroke-width": faulty.length > ratesShown ? 1 : 2.5})),
		...(shown.length <= ratesShown ? shown.map(l => label(l, "rate", number(traffic(l)) + "/s")) : []),
		...(faulty.length <= 3 && !crowded ? faulty.map(l => label(l, "faulty", l.fault == "one-way" ? "lost this way" : "broken")) : []),
		...silos.map((s, i) => {
			const r = largest * Math.max(0.45, Math.sqrt((s.load?.grains ?? 0) / grains));
			const classes = [tone(s), s.voter && "voter", blamed.has(s.addr) && "blamed", s.id == chosen && "chosen"].filter(Boolean).join(" ");
			return svg("g", {class: classes, transform: `translate(${points[i].x} ${points[i].y})`, pointerdown: () => choose(s.id)},
				svg("title", {}, `${s.addr}: ${s.condition}, ${number(s.slots)} slots, ${number(s.load?.grains)} grains`),
				svg("circle", {r}),
				svg("text", {y: r + 14}, names[i]),
				s.condition == "serving" ? null : svg("text", {class: "faulty", y: r + 27}, s.condition));
		}),
		...faulty.filter(l => l.fault == "one-way").map(arrow));
}

function line(l, silos, attributes) {
	const a = points[l.from], b = points[l.to], from = silos[l.from].addr, to = silos[l.to].addr;
	const says = t => `${number(t.messages_per_s)} messages and ${bytes(t.bytes_per_s)} per second`;
	return svg("line", {x1: a.x, y1: a.y, x2: b.x, y2: b.y, ...attributes}, svg("title", {}, `${from} → ${to}: ${says(l.forth)}\n${to} → ${from}: ${says(l.back)}`));
}

function along(l, share) {
	const a = points[l.from], b = points[l.to];
	return {x: a.x + (b.x - a.x) * share, y: a.y + (b.y - a.y) * share, angle: Math.atan2(b.y - a.y, b.x - a.x) * 180 / Math.PI};
}

function arrow(l) {
	const {x, y, angle} = along(l, 0.72);
	return svg("polygon", {points: "9,0 -7,7 -7,-7", transform: `translate(${x} ${y}) rotate(${angle})`});
}

function label(l, kind, text) {
	const {x, y} = along(l, 0.44); // diagonals cross in the middle
	return svg("text", {class: kind, x, y: y + 4}, text);
}

// shortNames leaves out the parts that all addresses share, where there are many or they are long.
function shortNames(addrs) {
	if (addrs.length < 2 || addrs.length <= crowd && addrs.every(a => a.length <= 21)) return addrs;
	const parts = addrs.map(a => a.split(/(?<=[.:-])|(?=[.:-])/));
	const shared = at => parts.every(p => p.length > 1 && p.at(at) == parts[0].at(at));
	while (shared(-1)) parts.forEach(p => p.pop());
	while (shared(0)) parts.forEach(p => p.shift());
	return parts.map(p => p.join(""));
}
