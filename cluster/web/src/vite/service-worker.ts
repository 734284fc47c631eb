// The service worker that the Vite plugin (index.ts) adds to a production build. It keeps the files of each build in a cache of their
// own, so that pages load without a network. Pages come from the network first, and other files from the cache first. It imports
// nothing, because it runs as a classic script.

/** The plugin puts this before the script. The paths are relative to the scope. */
declare const martinelliBuild: { version: string; files: string[] };

// The library of types for workers cannot be used beside that of the DOM.
interface LifeEvent {
  waitUntil(work: Promise<unknown>): void;
}
declare const self: {
  registration: ServiceWorkerRegistration;
  clients: { claim(): Promise<void> };
  skipWaiting(): Promise<void>;
  addEventListener(type: "install" | "activate", listener: (event: LifeEvent) => void): void;
  addEventListener(type: "fetch", listener: (event: { request: Request; respondWith(response: Promise<Response>): void }) => void): void;
};

/** After this many milliseconds without an answer, a page comes from the cache. */
const requestTimeout = 3000;

const { scope } = self.registration;
const prefix = `martinelli ${scope} `;
const cacheName = prefix + martinelliBuild.version;
const files = new Set(martinelliBuild.files.map(addressOf));

function addressOf(url: string): string {
  const { origin, pathname } = new URL(url, scope);
  return origin + pathname.replace(/\/index\.html$/, "/");
}

async function install(): Promise<void> {
  const download = async (file: string) => {
    const response = await fetch(file, { cache: "no-cache" });
    // Many servers answer a request for a missing file with the index page, for example in the middle of a deployment.
    const isStandIn = /\.(js|css|wasm)$/.test(file) && response.headers.get("Content-Type")?.startsWith("text/html");
    if (!response.ok || isStandIn) throw new Error(`The server lacks ${file}. Deploy all files of the build`);
    // Cache a copy, because a navigation refuses a response that was redirected.
    return { file, copy: new Response(await response.blob(), { headers: response.headers }) };
  };
  // A failed install must leave no cache, or the next build would keep that in place of the one in use.
  const downloads = await Promise.all([...files].map(download));
  const isNew = !(await caches.has(cacheName));
  const cache = await caches.open(cacheName);
  try {
    await Promise.all(downloads.map(({ file, copy }) => cache.put(file, copy)));
  } catch (error) {
    if (isNew) await caches.delete(cacheName);
    throw error;
  }
  await self.skipWaiting();
}

/** Deletes the caches of older builds. It keeps that of the build before this one, whose tabs may still be open. */
async function activate(): Promise<void> {
  const others = (await caches.keys()).filter((name) => name.startsWith(prefix) && name !== cacheName);
  await Promise.all(others.slice(0, -1).map((name) => caches.delete(name)));
  await self.clients.claim();
}

function kept(address: string, name = cacheName): Promise<Response | undefined> {
  return caches.match(address, { cacheName: name, ignoreVary: true });
}

/** Asks the network first, so that a reload gets the newest build. Routes of the application get the first page. */
async function page(request: Request, address: string): Promise<Response> {
  const fresh = fetch(request).catch(() => Response.error());
  const late = new Promise<undefined>((resolve) => setTimeout(resolve, requestTimeout));
  // Another address may be a download or a login that takes its time.
  const response = await (files.has(address) ? Promise.race([fresh, late]) : fresh);
  const isAnswer = response && response.type !== "error" && ![502, 503, 504].includes(response.status);
  return isAnswer ? response : ((await kept(address)) ?? (await kept(scope)) ?? fresh);
}

/** Looks in this build, and then in the one before. */
async function asset(request: Request): Promise<Response> {
  const earlier = (await caches.keys()).filter((name) => name.startsWith(prefix));
  for (const name of [cacheName, ...earlier]) {
    const response = await kept(request.url, name);
    if (response) return response;
  }
  return fetch(request);
}

self.addEventListener("install", (event) => event.waitUntil(install()));
self.addEventListener("activate", (event) => event.waitUntil(activate()));
self.addEventListener("fetch", (event) => {
  const { request } = event;
  const address = addressOf(request.url);
  if (request.method !== "GET" || !address.startsWith(scope)) return;
  if (request.mode === "navigate") event.respondWith(page(request, address));
  else if (files.has(address) || /\.(js|css|wasm)$/.test(address)) event.respondWith(asset(request));
});

export {};
