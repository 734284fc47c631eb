// Draws the state that the program gives the page. Text is only ever set as text, never as HTML.
"use strict";

const $ = id => document.getElementById(id);
const catalogue = new Map(); // wines by id
const pictures = new Map(); // object URLs by the id of a photograph

const euros = cents => "€" + (cents / 100).toFixed(2);
const count = (n, one, many) => `${n || "No"} ${n == 1 ? one : many}`;
const fold = text => text.normalize("NFD").replace(/\p{M}/gu, "").toLowerCase();
const wineOf = id => catalogue.get(id) ?? {id, name: `Wine ${id}`, winery: "Not in the catalogue"};
const byName = ids => ids.map(wineOf).sort((a, b) => a.name < b.name ? -1 : +(a.name > b.name));

function element(tag, properties, ...children) {
	const e = Object.assign(document.createElement(tag), properties);
	e.append(...children);
	return e;
}

const lines = (title, detail) => element("div", {}, element("b", {}, title), element("small", {}, detail));

// button makes a button for an action of the program. page.js listens for its clicks.
function button(text, action, id, className = "") {
	const b = element("button", {className}, text);
	Object.assign(b.dataset, {action, id});
	return b;
}

const shareButton = id => button("Share", "addShared", id, "share");

function wineRow(wine, ...rest) {
	const drop = element("span", {className: "drop", title: wine.type ?? ""});
	drop.dataset.type = wine.type;
	return [drop, lines(wine.name, [wine.winery, wine.country].filter(Boolean).join(" · ")), ...rest];
}

// sorted orders the fields of objects for JSON.stringify. Those from Go's maps come in any order.
const sorted = (_, v) => v?.constructor == Object ? Object.fromEntries(Object.entries(v).sort()) : v;

// fill makes a list show items. It keeps the rows whose items are unchanged, and with them focus and clicks under way.
function fill(list, items, row) {
	const old = new Map([...list.children].map(li => [li.shows, li]));
	const rows = items.map(item => {
		const shows = JSON.stringify(item, sorted);
		const li = old.get(shows) ?? element("li", {shows}, ...row(item));
		old.delete(shows);
		li.dataset.id = item.id ?? "";
		return li;
	});
	for (const li of old.values()) li.remove();
	rows.forEach((li, i) => list.children[i] == li || list.insertBefore(li, list.children[i] ?? null));
}

function pill(id, text, mood) {
	Object.assign($(id), {textContent: text, className: "pill " + mood});
}

// explain puts an error of the program into the customer's words.
function explain(failure, what) {
	return {
		offline: `You are offline. ${what} needs a connection to the shop. Nothing was done.`,
		unknown: `${what} got no answer. Look whether it was done before you try again.`,
		notHeld: "This device has not been online yet. Connect to the shop once.",
		full: "This device has no room left. Free some space, then try again.",
		inUse: "The shop is open in another tab. Close that one, then reload this.",
		earlier: "The shop has lost its latest data. Hand back the changes that you made here, or start over without them.",
		mismatch: "This device has the data of another shop or customer. Start over to set its copies aside.",
		denied: "The shop does not know who you are. Sign out, and sign in again.",
		noMoney: "There is not enough money in your wallet.",
		noBottle: "This wine is sold out.",
	}[failure.kind] ?? failure.message;
}

function drawProblem(failure) {
	$("problem").hidden = !failure;
	$("problem").firstChild.textContent = failure ? explain(failure, "This") : "";
	$("hand-back").hidden = failure?.kind != "earlier";
	$("start-over").hidden = !["earlier", "mismatch"].includes(failure?.kind);
}

function drawStatus(state) {
	const {offline, peers, pending} = state;
	document.body.classList.toggle("offline", !!offline);
	pill("connection", offline ? "Offline" : state.complete ? "Online" : "Loading…", offline ? "warn" : "good");
	pill("peers", count(peers, "other device", "other devices"), "");
	pill("pending", count(pending, "change waits", "changes wait"), pending ? "warn" : "");
	drawProblem(["earlier", "mismatch", "denied"].includes(offline?.kind) ? offline : state.storage);
	$("recs-hint").textContent = offline ?
		"Computed on this device. Buying needs a connection." : "From your favourites, and from what others like. Prices are invented.";
	$("balance").textContent = state.balance == null ? "–" : euros(state.balance);
	$("wallet-hint").textContent = !offline ? "" : state.balance == null ? "The wallet needs a connection." : "As it was when you were last online.";
}

function drawFound(state) {
	const words = fold($("search").value).split(/\s+/).filter(Boolean);
	$("found").hidden = !words.length;
	const found = words.length ? [...catalogue.values()].filter(w => words.every(word => (w.text ??= fold(`${w.name} ${w.winery}`)).includes(word))) : [];
	fill($("found"), found.slice(0, 6).map(w => ({id: w.id, liked: state.favorites.includes(w.id)})), ({id, liked}) =>
		wineRow(wineOf(id), shareButton(id), liked ? element("small", {}, "A favourite") : button("Add", "addFavorite", id)));
}

function photoRow(photo, shop) {
	if (photo.here && !pictures.has(photo.id)) {
		pictures.set(photo.id, URL.createObjectURL(new Blob([shop.jpeg(photo.id)], {type: "image/jpeg"})));
	}
	const {verdict} = photo;
	const text =
		photo.rejected ? lines("Not accepted", photo.rejected) :
		verdict?.known ? lines(wineOf(verdict.wine).name, `Recognised, ${Math.round(verdict.permille / 10)} % alike`) :
		verdict ? lines("Unknown wine", "The shop does not know this label.") :
		photo.waiting ? lines("Waits on this device", "It is uploaded when you are online.") :
		lines("Uploaded", "The shop is looking at the label.");
	const picture = photo.here ? element("img", {src: pictures.get(photo.id), alt: "Your photograph"}) : element("span", {className: "blank"});
	return [picture, text, button("Remove", "removePhoto", photo.id)];
}

function drawFriends({list, friends}) {
	document.body.classList.toggle("sharing", !!list);
	$("list-name").textContent = list?.name ?? "Shared favourites";
	$("list-hint").textContent = list ? "Shared with friends. Your recommendations follow it." : "You share no list with friends.";
	$("toasts").textContent = count(list?.toasts, "toast", "toasts");
	fill($("shared"), byName(list?.wines ?? []).map(({id}) => ({id})), ({id}) => wineRow(wineOf(id), button("Remove", "removeShared", id)));
	fill($("friends"), friends.map(id => ({id})), ({id}) => [element("span", {className: "avatar"}, id[0]), lines(id, "Connected directly")]);
}

function draw(state, shop) {
	drawStatus(state);
	drawFound(state);
	drawFriends(state);
	const ids = wines => byName(wines).map(({id}) => ({id}));
	fill($("recs"), ids(state.recs), ({id}) => {
		const wine = wineOf(id);
		return wineRow(wine, shareButton(id), button("Add", "addFavorite", id), button(wine.price ? `Buy ${euros(wine.price)}` : "Buy", "buy", id, "primary"));
	});
	$("count").textContent = count(state.favorites.length, "wine", "wines");
	fill($("favorites"), ids(state.favorites), ({id}) => wineRow(wineOf(id), button("Remove", "removeFavorite", id)));
	fill($("photos"), state.photos, photo => photoRow(photo, shop));
	for (const [id, url] of pictures) {
		if (state.photos.some(photo => photo.id == id)) continue;
		URL.revokeObjectURL(url);
		pictures.delete(id);
	}
	fill($("orders"), state.orders, order => wineRow(wineOf(order.wine), element("span", {}, euros(order.price))));
	$("refusals").hidden = !state.refused.length;
	fill($("refused"), state.refused.map((r, id) => ({id, ...r})), ({wines, reason}) =>
		[lines(wines.length ? "Not added: " + byName(wines).map(w => w.name).join(", ") : "A change was taken back", reason)]);
}
