// Asks the silo for a snapshot once a second, while the page is seen, and shows it.
import {drawGraph} from "./graph.js";
import {blamedBy, bytes, html, number, seconds, svg, table, tone} from "./show.js";

const every = 1000, patience = 5000, remembered = 90, rowsShown = 200;
const byId = id => document.getElementById(id);

let state = null, failure = null, chosen = null, paused = false;
const history = []; // of totals

async function poll() {
	const began = Date.now();
	if (!paused && (!document.hidden || state == null)) {
		try {
			const answer = await fetch("state.json", {signal: AbortSignal.timeout(patience)});
			if (!answer.ok) throw new Error((await answer.text()).slice(0, 300));
			[state, failure] = [await answer.json(), null];
			if (state.settled && history.push(state.total) > remembered) history.shift();
		} catch (error) {
			failure = error.message;
		}
		draw();
	}
	setTimeout(poll, Math.max(50, every - (Date.now() - began)));
}

function choose(id) {
	chosen = chosen == id ? null : id;
	draw();
}

function draw() {
	drawProblems();
	document.querySelector("main").classList.toggle("stale", failure != null);
	if (state == null) return;
	if (!state.silos.some(s => s.id == chosen)) chosen = null;
	const self = state.silos.find(s => s.self);
	byId("origin").textContent = `as seen from ${self?.addr ?? "this silo"} at ${new Date(state.at).toLocaleTimeString()}`;
	drawTotals();
	drawGraph(state, chosen, choose);
	drawSilos();
	drawLinks();
	drawRegions();
	drawTables();
}

function drawProblems() {
	const problems = failure == null ? state.problems : [{
		severity: "critical", text: "The silo that serves this page does not answer.",
		advice: `The data shown is out of date. Open the page of another silo. (${failure})`,
	}];
	const real = problems.filter(p => p.severity != "note");
	let [verdict, severity] = ["All is well", "good"];
	if (real.length > 0) [verdict, severity] = [real.length == 1 ? "1 problem" : `${real.length} problems`, real[0].severity];
	else if (!state.settled) [verdict, severity] = ["Loading…", "note"];
	if (byId("verdict").textContent != verdict) byId("verdict").textContent = verdict; // screen readers repeat each change
	byId("verdict").className = severity;
	document.title = `${verdict} · Cluster`;
	byId("problems").replaceChildren(...problems.map(p => html("li", {class: p.severity}, html("strong", {}, p.text), " ", html("span", {}, p.advice))));
}

function drawTotals() {
	const total = (name, value, line, tone) => html("div", {class: "total"}, html("small", {}, name), html("b", {class: tone}, value), line);
	const figure = (name, field) => total(name, number(state.total[field]), sparkline(history.map(t => t[field])));
	const up = state.silos.filter(s => tone(s) != "critical" && s.condition != "not joined").length;
	byId("totals").replaceChildren(
		total("silos up", `${up} of ${state.silos.length}`, null, up < state.silos.length ? "critical" : null),
		figure("grains", "grains"), figure("calls per second", "calls_per_s"), figure("calls waiting", "waiting"),
		figure("commits per second", "committed_per_s"), figure("aborts per second", "aborted_per_s"), figure("retries per second", "retries_per_s"));
}

function sparkline(values) {
	const most = Math.max(1e-9, ...values), points = values.map((v, i) => `${i / Math.max(1, values.length - 1) * 100},${25 - 23 * v / most}`);
	return svg("svg", {viewBox: "0 0 100 26", preserveAspectRatio: "none", "aria-hidden": true}, svg("polyline", {points: points.join(" ")}));
}

function drawSilos() {
	const blamed = blamedBy(state.problems);
	const rank = s => tone(s) == "critical" ? 0 : blamed.has(s.addr) ? 1 : tone(s) == "good" ? 3 : 2;
	table("silos", ["silo", "state", "role", "#slots", "#grains", "#calls/s", "#commits/s", "#aborts/s"], state.silos.toSorted((a, b) => rank(a) - rank(b)).map(s => ({
		attributes: {
			class: s.id == chosen ? "chosen" : null, tabindex: 0, "data-id": s.id,
			pointerdown: () => choose(s.id), keydown: event => { if (event.key == "Enter") choose(s.id); },
		},
		cells: [
			{text: s.addr, title: [s.addr, `store ${s.id}`, s.version, ...Object.entries(s.labels ?? {}).map(l => l.join("="))].join("\n")},
			{text: s.condition, tone: tone(s)},
			s.leads && s.leads_ledger ? "leader of both logs" : s.leads ? "membership leader" : s.leads_ledger ? "ledger leader" : s.voter ? "voter" : "",
			number(s.slots) + (s.moving ? ` (${number(s.moving)} moving)` : ""),
			...["grains", "calls_per_s", "committed_per_s", "aborted_per_s"].map(field => number(s.load?.[field])),
		],
	})), "No silos are known.");
}

function drawLinks() {
	const at = state.silos.findIndex(s => s.id == chosen);
	if (byId("chosen").hidden = at < 0) return;
	byId("chosen-name").textContent = `Links of ${state.silos[at].addr}`;
	const links = state.links.filter(l => l.from == at || l.to == at).sort((a, b) => !a.fault - !b.fault);
	table("links", ["peer", "state", "#sent/s", "#bytes/s", "#received/s", "#bytes/s", "#round trip"], links.map(l => ({cells: [
		state.silos[l.from + l.to - at].addr, {text: l.fault ?? "works", tone: l.fault ? "critical" : "good"},
		...(l.from == at ? [l.forth, l.back] : [l.back, l.forth]).flatMap(t => [number(t.messages_per_s), bytes(t.bytes_per_s)]),
		seconds(l.fault ? null : l.round_trip_s),
	]})), "No links are known.");
}

function drawRegions() {
	if (byId("region").hidden = state.region == null) return;
	const tones = {works: "good", removed: "note", silent: "critical", paused: "critical"};
	table("regions", ["region", "link", "#lag", "#behind", "#ahead"], state.region.links.map(l => ({cells: [
		l.region, {text: l.state, tone: tones[l.state] ?? "warning", title: l.problem ?? l.state},
		seconds(l.state == "removed" || l.state == "unknown" ? null : l.lag_s), number(l.behind), number(l.ahead),
	]})), "No links are known.");
}

function drawTables() {
	const tones = {running: "good", lagging: "warning", "cut off": "warning", failed: "critical"};
	table("flows", ["output", "state", "runs on", "#elements/s", "#lag"], state.flows.slice(0, rowsShown).map(f => ({cells: [
		{text: f.name, title: `${f.name} (${f.operator})`}, {text: f.state, tone: tones[f.state], title: [f.failure ?? f.state, ...f.where ?? []].join("\n")},
		{text: f.runs_on.length > 1 ? `${f.runs_on.length} silos` : f.runs_on[0] ?? "–", title: f.runs_on.join("\n")},
		number(f.elements_per_s), seconds(f.lag_s),
	]})), "No flows are running.");
	table("hot", ["#calls/s", "kind", "key", "silo"], state.hot.map(g => ({cells: [
		number(g.calls_per_s), g.kind, g.key_hidden ? {text: "hidden", tone: "note", title: "Keys may be personal data. Config.Live.Keys shows them."} : g.key ?? "",
		g.silo,
	]})), "There are no hot grains.");
	table("diverged", ["silo", "lags behind", "#changes", "#variables", "#duration"], state.diverged.slice(0, rowsShown).map(d => ({cells: [
		d.to, d.from, number(d.pending), number(d.differing), {text: seconds(d.seconds), tone: "warning"},
	]})), "No running replica lags by more than a second.");
}

byId("pause").addEventListener("click", ({target}) => {
	paused = !paused;
	target.textContent = paused ? "Resume" : "Pause";
	target.setAttribute("aria-pressed", paused);
});
addEventListener("resize", () => state && draw());
poll();
