import assert from "node:assert/strict";
import { execFileSync } from "node:child_process";
import { once } from "node:events";
import { readFile } from "node:fs/promises";
import { createServer, type IncomingMessage, request as forward, type ServerResponse } from "node:http";
import { type AddressInfo, connect } from "node:net";
import { extname } from "node:path";
import type { Duplex } from "node:stream";

import { createHttpClient, type HttpClient } from "@martinelli/client";
import { type Browser, launch, type Page } from "puppeteer-core";

import { type Client, createClient } from "../../src/node.js";
import { eventually, type Silo, startCluster } from "../cluster.js";
import { WebKit, type WebKitOptions } from "../webkit/driver.js";

export const isFirefox = process.env.TEST_BROWSER === "firefox";
export const isWebKit = process.env.TEST_BROWSER === "webkit";
/** Only Chromium has the DevTools protocol, which freezes tabs and sets quotas. */
export const isChromium = !isFirefox && !isWebKit;
const types: Record<string, string> = { ".html": "text/html", ".js": "text/javascript", ".wasm": "application/wasm" };

function find(...names: string[]): string {
  return execFileSync("sh", ["-c", names.map((name) => `command -v ${name}`).join(" || ")], { encoding: "utf8" }).trim();
}

/** WebKit has only those methods of a Browser and its Pages that the tests use. */
async function startWebKit(options?: WebKitOptions): Promise<Browser> {
  return (await WebKit.start(options)) as unknown as Browser;
}

/** All browsers stay on this machine. Firefox sends all that is not for it to a proxy at `port`, which refuses. */
export function startBrowser(port: number, ...chromiumArgs: string[]): Promise<Browser> {
  if (isWebKit) return startWebKit();
  if (isFirefox) {
    const proxy = {
      type: 1,
      http: "127.0.0.1",
      http_port: port,
      ssl: "127.0.0.1",
      ssl_port: port,
      failover_direct: false,
      allow_bypass: false,
    };
    const extraPrefsFirefox = {
      ...Object.fromEntries(Object.entries(proxy).map(([name, value]) => [`network.proxy.${name}`, value])),
      "network.trr.mode": 5,
      // Each tab gets a process of its own, so that one can be killed.
      "dom.ipc.processCount": 64,
      "dom.ipc.processPrelaunch.enabled": false,
      // Otherwise Firefox delays a WebSocket for up to a minute after those that failed.
      "network.websocket.delay-failed-reconnects": false,
    };
    return launch({ browser: "firefox", executablePath: find("firefox-esr", "firefox"), extraPrefsFirefox, timeout: 120_000 });
  }
  const args = [
    "--disable-gpu",
    "--no-proxy-server",
    "--disable-component-update",
    "--host-resolver-rules=MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
    ...chromiumArgs,
  ];
  if (process.getuid?.() === 0) args.push("--no-sandbox");
  const executablePath = process.env.MARTINELLI_CHROMIUM ?? find("chromium", "chromium-browser", "google-chrome");
  return launch({ executablePath, args, pipe: true, timeout: 120_000 });
}

/** Returns the ids of the processes in which this Firefox runs pages. */
function contentProcesses(browser: Browser): number[] {
  const lines = execFileSync("ps", ["-A", "-o", "pid=,ppid=,comm="], { encoding: "utf8" }).trim().split("\n");
  const all = lines
    .map((line) => line.trim().split(/ +/))
    .map(([id, parent, ...name]) => ({ id: Number(id), parent: Number(parent), name }));
  const family = new Set([browser.process()?.pid]);
  for (const member of family) for (const { id, parent } of all) if (parent === member) family.add(id);
  return all.filter(({ id, name }) => family.has(id) && name.join(" ") === "Web Content").map(({ id }) => id);
}

/** A request to the API that a silo has answered. */
export interface Exchange {
  method: string | undefined;
  url: string;
  status: number | undefined;
  /** Breaks its connection, if the response is still under way. */
  abort(): void;
}

/** A browser, three silos, and between them a web server whose network can be cut. The thin client and the node get different silos. */
export class World {
  readonly #server = createServer((request, response) => void this.#serve(request, response));
  readonly #sockets = new Map<Duplex, string>();
  readonly #silos: Silo[] = [];
  /** The processes that Firefox has started for each tab. */
  readonly #processes = new Map<Page, number[]>();
  #standIn: Silo | undefined;
  #browser: Browser | undefined;
  #tabs: Page[] = [];
  #cut: RegExp | undefined;
  #download: Promise<unknown> | undefined;
  /** What pages have thrown. */
  readonly errors: unknown[] = [];
  /** Is called before the page gets an answer of the API. */
  onAnswer: ((exchange: Exchange) => void) | undefined;

  readonly #page: string;

  /** `page` is the directory of a build. */
  constructor(page = "build/page") {
    this.#page = page;
  }

  get #port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /** The flags are those of the silos. */
  async start(...flags: string[]): Promise<void> {
    this.#silos.push(...(await startCluster(...flags)));
    this.#server.on("upgrade", (request, socket) => this.#relay(request, socket)).listen(0, "127.0.0.1");
    await once(this.#server, "listening");
    this.#browser = await startBrowser(this.#port);
  }

  get origin(): string {
    return `http://127.0.0.1:${this.#port}`;
  }

  /** Replaces WebKit by one with other settings, and without data. */
  async restartBrowser(options: WebKitOptions): Promise<void> {
    await this.#browser?.close();
    this.#browser = await startWebKit(options);
  }

  async stop(): Promise<void> {
    await this.#browser?.close();
    this.cut();
    this.#server.close().closeAllConnections();
    await Promise.all(this.#silos.map((silo) => silo.kill()));
  }

  /** Fails all requests whose paths match, and no others. */
  cut(paths = /^/): void {
    this.#cut = paths;
    for (const [socket, path] of this.#sockets) if (paths.test(path)) socket.destroy();
  }

  mend(): void {
    this.#cut = undefined;
  }

  /** Kills the last stand-in, and puts a lone silo at the cluster's address. Without one, the cluster is back. */
  async standIn(silo?: Silo): Promise<void> {
    const last = this.#standIn;
    this.#standIn = silo;
    await last?.kill();
  }

  /** Holds back the WebAssembly until the result is called. */
  delayNode(): () => void {
    const over = new AbortController();
    this.#download = once(over.signal, "abort");
    return () => over.abort();
  }

  /** Returns a client whose network is never cut. */
  elsewhere(token: string): HttpClient {
    return createHttpClient({ url: this.#standIn?.url ?? this.#silos.map(({ url }) => url), token });
  }

  /** The same with a socket. Close it. */
  connect(token: string): Client {
    return createClient({ url: this.#silos.map(({ url }) => url), token });
  }

  async open(path: string): Promise<Page> {
    assert(this.#browser);
    const before = isFirefox ? contentProcesses(this.#browser) : [];
    const tab = await this.#browser.newPage();
    this.#tabs.push(tab);
    // Firefox reports a WebSocket that fails as an error of the page.
    tab.on("pageerror", (error) => /connection to .*ws:/.test(String(error)) || this.errors.push(error));
    await tab.goto(this.origin + path, { timeout: 120_000 });
    const after = isFirefox ? contentProcesses(this.#browser) : [];
    const started = after.filter((id) => !before.includes(id));
    this.#processes.set(tab, started);
    return tab;
  }

  /** Crashes the tab's process. */
  async kill(tab: Page): Promise<void> {
    // A crash would end the session of WebKit's driver. Closing the tab also ends its worker in the middle of its work.
    if (isWebKit) return tab.close();
    if (isFirefox) {
      const [id, ...others] = this.#processes.get(tab) ?? [];
      assert(id && others.length === 0, "the tab has one process of its own");
      process.kill(id, "SIGKILL");
      this.#tabs = this.#tabs.filter((other) => other !== tab); // Firefox no longer answers for it.
      return;
    }
    const crashed = new Promise((resolve) => tab.once("error", resolve));
    (await tab.createCDPSession()).send("Page.crash").catch(() => undefined); // It never answers.
    await crashed;
  }

  async closeTabs(): Promise<void> {
    for (const tab of this.#tabs.splice(0).reverse()) if (!tab.isClosed()) await tab.close();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    const { url = "", method, headers } = request;
    if (!url.startsWith("/") || this.#cut?.test(url)) return void response.destroy();
    if (url.startsWith("/api/")) {
      const far = forward(new URL(url, (this.#standIn ?? this.#silos[0])?.url), { method, headers });
      far.on("response", (answer) => {
        response.on("close", () => answer.destroy());
        this.onAnswer?.({ method, url, status: answer.statusCode, abort: () => response.writableEnded || response.destroy() });
        answer.pipe(response.writeHead(answer.statusCode ?? 502, answer.headers));
      });
      return void request.pipe(far).on("error", () => response.destroy());
    }
    const path = new URL(url, "http://127.0.0.1").pathname.replace(/^\/$/, "/index.html");
    if (path.endsWith(".wasm")) await this.#download;
    const file = await readFile(this.#page + path).catch(() => undefined);
    // Only the service worker may keep it.
    response.writeHead(file ? 200 : 404, { "Content-Type": types[extname(path)] ?? "text/plain", "Cache-Control": "no-store" }).end(file);
  }

  #relay({ url = "", headers }: IncomingMessage, socket: Duplex): void {
    const silo = this.#standIn ?? this.#silos[url === "/edge" ? 1 : 0];
    if (!silo || this.#cut?.test(url)) return void socket.destroy();
    const far = connect(Number(new URL(silo.url).port), "127.0.0.1");
    const end = () => {
      this.#sockets.delete(socket.destroy());
      far.destroy();
    };
    for (const side of [socket, far]) side.on("error", end).on("close", end);
    this.#sockets.set(socket, url);
    far.write([`GET ${url} HTTP/1.1`, ...Object.entries(headers).map((header) => header.join(": ")), "\r\n"].join("\r\n"));
    socket.pipe(far).pipe(socket);
  }
}

/** Waits until an expression has a value in a tab. */
export function becomes<T>(tab: Pick<Page, "evaluate">, expression: () => T, expected: Awaited<T>): Promise<void> {
  return eventually(async () => assert.deepEqual(await tab.evaluate(expression), expected));
}

export function shows(tab: Pick<Page, "evaluate">, text: string): Promise<void> {
  return becomes(tab, () => document.body.textContent.trim(), text);
}
