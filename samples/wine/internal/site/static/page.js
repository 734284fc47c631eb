// Signs the customer in, starts the program and the service worker, and passes the customer's actions to the program.
"use strict";

// page is what the program calls. Its field shop has the program's actions, and state what was drawn last.
globalThis.page = {
	customer: document.cookie.match(/(?:^|; )wine-customer=([A-Za-z0-9]+)/)?.[1],
	start(shop) {
		this.shop = shop;
		$("status").hidden = document.querySelector("main").hidden = false;
	},
	draw(state) {
		if (!state.offline && (!this.state || this.state.offline)) lookForUpdate();
		draw(this.state = state, this.shop);
	},
	fail: drawProblem,
};

let noticeTimer;
function notice(text) {
	Object.assign($("notice"), {textContent: text, hidden: false});
	clearTimeout(noticeTimer);
	noticeTimer = setTimeout(() => $("notice").hidden = true, 6000);
}

// The login is for demonstration only: the silos believe this cookie.
function signIn(customer) {
	document.cookie = `wine-customer=${customer}; path=/; samesite=strict; max-age=${customer ? 30 * 86400 : 0}`;
	location.replace("/");
}

// jpegOf returns a picture as the shop takes it: a JPEG of at most a megabyte. It scales others down.
async function jpegOf(file) {
	const picture = await createImageBitmap(file).catch(() => {
		throw new Error(`${file.name} is not a picture that this browser can read. Choose a JPEG.`);
	});
	const scale = Math.min(1, 1024 / Math.max(picture.width, picture.height));
	if (file.type != "image/jpeg" || file.size > 1e6 || scale < 1) {
		const canvas = new OffscreenCanvas(Math.ceil(picture.width * scale), Math.ceil(picture.height * scale));
		const context = canvas.getContext("2d");
		context.fillStyle = "white"; // a JPEG has no transparency
		context.fillRect(0, 0, canvas.width, canvas.height);
		context.drawImage(picture, 0, 0, canvas.width, canvas.height);
		file = await canvas.convertToBlob({type: "image/jpeg", quality: 0.85});
	}
	return new Uint8Array(await file.arrayBuffer());
}

async function act(button, action, id) {
	button.disabled = true;
	try {
		await page.shop[action](id);
		if (action == "buy") notice(`You have bought a bottle of ${wineOf(id).name}.`);
	} catch (failure) {
		notice(explain(failure, {buy: "Buying", removePhoto: "Removing a photograph"}[action] ?? "This"));
	}
	button.disabled = false;
}

function listen() {
	$("login").onsubmit = event => {
		event.preventDefault();
		signIn($("name").value);
	};
	$("sign-out").onclick = () => signIn("");
	$("reload").onclick = () => location.reload();
	$("dismiss").onclick = event => act(event.target, "dismissRefused");
	$("hand-back").onclick = event => act(event.target, "handBack");
	$("start-over").onclick = event => act(event.target, "startOver");
	$("search").oninput = () => drawFound(page.state);
	document.querySelector("main").onclick = ({target}) => {
		if (target.dataset.action) act(target, target.dataset.action, target.dataset.id);
	};
	$("file").onchange = async ({target}) => {
		const files = [...target.files];
		target.value = "";
		for (const file of files) {
			await jpegOf(file).then(page.shop.addPhoto).catch(failure => notice(explain(failure, "This")));
		}
	};
}

// Without a server this fails, and the build that is kept goes on.
function lookForUpdate() {
	navigator.serviceWorker?.register("worker.js").then(registration => registration.update()).catch(() => {});
}

function offerUpdates() {
	let controlled = !!navigator.serviceWorker?.controller;
	navigator.serviceWorker?.addEventListener("controllerchange", () => {
		$("update").hidden = !controlled; // the first worker has the build that runs
		controlled = true;
	});
}

async function run() {
	$("account").hidden = false;
	$("customer").textContent = page.customer;
	const go = new Go();
	const [program, wines] = await Promise.all([
		WebAssembly.instantiateStreaming(fetch("main.wasm"), go.importObject),
		fetch("catalogue.json").then(response => response.json()),
	]);
	for (const wine of wines) catalogue.set(wine.id, wine);
	navigator.storage?.persist(); // changes that wait are on this device alone
	await go.run(program.instance);
	if (page.shop) throw new Error("its program has ended");
}

listen();
offerUpdates();
if (page.customer) {
	run().catch(error => drawProblem({message: `The shop does not run: ${error.message}. Reload the page.`}));
} else {
	$("name").value = new URLSearchParams(location.search).get("customer") ?? "";
	$("login").hidden = false;
	lookForUpdate();
}
