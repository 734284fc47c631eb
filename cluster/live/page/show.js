// How elements are made and figures are written. Texts of silos and users only ever become text nodes.

function fill(node, attributes, children) {
	for (const [name, value] of Object.entries(attributes)) {
		if (typeof value == "function") node.addEventListener(name, value);
		else if (value != null) node.setAttribute(name, value);
	}
	node.append(...children.filter(child => child != null));
	return node;
}

export const html = (tag, attributes, ...children) => fill(document.createElement(tag), attributes, children);
export const svg = (tag, attributes, ...children) => fill(document.createElementNS("http://www.w3.org/2000/svg", tag), attributes, children);

export function number(x) {
	if (x == null) return "–";
	if (x >= 1e6) return (x / 1e6).toFixed(1) + " M";
	return x.toLocaleString("en", {maximumFractionDigits: x < 10 ? 1 : 0});
}

export const bytes = x => x >= 1e6 ? number(x / 1e6) + " MB" : x >= 1e3 ? number(x / 1e3) + " kB" : number(x) + " B";
export const seconds = x => x == null ? "–" : x >= 1 ? number(x) + " s" : x >= 1e-3 || x == 0 ? number(x * 1e3) + " ms" : number(x * 1e6) + " µs";

// tone is the class that colours a silo.
export function tone(silo) {
	switch (silo.condition) {
	case "serving": return "good";
	case "no lease": case "removed": case "no answer": case "down": return "critical";
	case "joining": case "not joined": case "leaving": return "warning";
	}
	return "note";
}

// blamedBy returns the addresses of the silos that critical problems name.
export const blamedBy = problems => new Set(problems.filter(p => p.severity == "critical").flatMap(p => p.silos ?? []));

// table fills a table. A heading that begins with # is that of numbers. A cell is a text, or {text, tone, title}.
export function table(id, headings, rows, empty) {
	const node = document.getElementById(id);
	if (rows.length == 0) {
		node.replaceChildren(html("tr", {}, html("td", {class: "empty"}, empty)));
		return;
	}
	const align = i => headings[i].startsWith("#") ? "number " : "";
	const cell = (c, i) => html("td", {class: align(i) + (c.tone ?? ""), title: c.title ?? c.text ?? c}, c.text ?? c);
	const focused = node.contains(document.activeElement) ? document.activeElement.dataset.id : null;
	node.replaceChildren(
		html("tr", {}, ...headings.map((text, i) => html("th", {class: align(i)}, text.replace("#", "")))),
		...rows.map(row => html("tr", row.attributes ?? {}, ...row.cells.map(cell))));
	if (focused) [...node.rows].find(row => row.dataset.id == focused)?.focus({preventScroll: true});
}
