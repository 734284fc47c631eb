// Lists the keys of a kind, and shows what is stored under one. Keys stay escaped as in a URL, because they need not be UTF-8.
import {html} from "./show.js";

const byId = id => document.getElementById(id);
const typed = id => encodeURIComponent(byId(id).value);
const readable = key => new URLSearchParams("key=" + key).get("key") || "(the empty key)";
const note = text => html("p", {class: "empty"}, text);
const button = (text, click) => html("button", {click}, text);

// load fills a section with what draw makes of an answer. The section's last question wins.
async function load(id, query, draw) {
	const waiting = note("Loading…");
	byId(id).replaceChildren(waiting);
	try {
		const answer = await fetch("values.json?" + query);
		if (!answer.ok) throw new Error((await answer.text()).slice(0, 1000));
		waiting.replaceWith(...draw(await answer.json()).filter(Boolean));
	} catch (error) {
		waiting.replaceWith(html("p", {class: "critical", role: "alert"}, error.message));
	}
}

function list(kind, prefix, from = "") {
	byId("records").replaceChildren(note("Choose a key."));
	load("keys", `kind=${kind}&prefix=${prefix}&from=${from}`, ({keys, next}) => [
		html("h2", {}, "Keys"),
		keys.length == 0 && note("No matching key has stored data."),
		html("div", {class: "scroll tall"}, ...keys.map(key => button(readable(key), () => show(kind, key)))),
		next && button("Next keys", () => list(kind, prefix, next)),
	]);
}

function show(kind, key, skip = 0) {
	load("records", `kind=${kind}&key=${key}&skip=${skip}`, ({records, more}) => [
		html("h2", {}, readable(key)),
		records.length == 0 && note("Nothing is stored."),
		...records.flatMap(r => [
			html("small", {}, [`${r.is} ${r.state ?? ""}`.trim(), r.event && `event ${r.event}`, r.version > 1 && `version ${r.version}`, r.tag && `tag ${r.tag}`].filter(Boolean).join(", ")),
			r.problem && html("p", {class: "warning"}, r.problem),
			html("pre", {}, "value" in r ? JSON.stringify(r.value, null, 2) : r.encoded),
		]),
		more && button("Next records", () => show(kind, key, skip + records.length)),
	]);
}

function search(event) {
	event?.preventDefault();
	list(typed("kind"), typed("prefix"));
}

byId("search").addEventListener("submit", search);
byId("kind").addEventListener("change", search);
byId("show").addEventListener("click", () => show(typed("kind"), typed("prefix")));
await load("keys", "", kinds => {
	byId("kind").append(...kinds.map(k => html("option", {value: k.name}, `${k.name} (${k.is})`)));
	return [note("No kind has a schema. Run go generate, and start a silo with that build.")];
});
if (byId("kind").value) search();
else byId("search").hidden = byId("records").hidden = true;
