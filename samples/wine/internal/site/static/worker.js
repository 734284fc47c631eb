// The service worker keeps the files of one build, so that the page loads without a server.
// Package site puts the constant "build" before this text. A new build is therefore a new worker.

const cacheName = "wine-" + build.hash;

// If a file cannot be fetched, the installation fails and the old build stays.
addEventListener("install", event => event.waitUntil((async () => {
	await (await caches.open(cacheName)).addAll(build.paths);
	await skipWaiting();
})()));

addEventListener("activate", event => event.waitUntil((async () => {
	for (const name of await caches.keys()) {
		if (name != cacheName) await caches.delete(name);
	}
	await clients.claim();
})()));

addEventListener("fetch", event => {
	const url = new URL(event.request.url);
	if (event.request.method != "GET" || url.origin != location.origin || !build.paths.includes(url.pathname)) return;
	event.respondWith(caches.match(url.pathname, {cacheName}).then(kept => kept ?? fetch(event.request)));
});
