// The entry point `@martinelli/client/vite`. The plugin runs `go tool wasmc` to compile the "node": the application's edge node in
// WebAssembly, which the offline store runs. It replaces offline/files.ts by a virtual module with the addresses of the result. A
// production build also gets a service worker (service-worker.ts) with the list of its files. The development server compiles again
// when a Go file changes, or under `martinelli dev` when that command reports a build (dev.ts).

import { execFile } from "node:child_process";
import { createHash } from "node:crypto";
import { existsSync } from "node:fs";
import { readdir, readFile, stat, writeFile } from "node:fs/promises";
import path from "node:path";
import { fileURLToPath } from "node:url";
import { promisify } from "node:util";

import { normalizePath, type Plugin, type ResolvedConfig, type ViteDevServer } from "vite";

import { Follower } from "./dev.js";

/** Where the node comes from. Paths are relative to Vite's root. */
export type NodeSource =
  | {
      /** The directories of the Go packages that declare the variables and views. The plugin runs `go tool wasmc` in the first. */
      go: string | readonly string[];
      /** The quality of brotli, from 0 to 11. The default is 11, which takes half a minute. */
      quality?: number;
    }
  | {
      /** A directory that `wasmc -worker` has written. The build then needs no Go. */
      prebuilt: string;
    };

export type PluginOptions = NodeSource & {
  /** Whether the build has a service worker, by which the page loads offline. Set it to false if you have your own. */
  serviceWorker?: boolean;
  /** Whether the node has friends: see @martinelli/client/friends. That makes it larger. With `prebuilt`, give wasmc `-friends` too. */
  friends?: boolean;
};

/** Without `go`, the node has all packages of the Go module that contains Vite's root, except a package main. */
export type ModuleOptions = Pick<PluginOptions, "serviceWorker" | "friends"> & { go?: undefined; quality?: number };

/**
 * The module that has the addresses of the node's files. It is virtual, because the development server lets browsers cache the files
 * of this package permanently.
 */
const nodeModule = "virtual:martinelli-node";

const serviceWorkerFile = "martinelli-sw.js";

/** The service worker keeps the files of the public directory up to this size. */
const largestPublicFile = 2 << 20;

const ownDirectory = normalizePath(fileURLToPath(new URL("..", import.meta.url)));

/** Returns the path of a module of this package, whether that runs from its sources or compiled. */
function sibling(name: string): string {
  const own = fileURLToPath(import.meta.url);
  return normalizePath(path.resolve(own, "..", name + path.extname(own)));
}

/** Returns the directories of the option `go`, or without it the root of the Go module. */
function goDirectories(go: string | readonly string[] | undefined, root: string): string[] {
  if (go !== undefined) return [go].flat().map((dir) => path.resolve(root, dir));
  for (let dir = path.resolve(root); ; dir = path.dirname(dir)) {
    if (existsSync(path.join(dir, "go.mod"))) return [dir];
    if (dir === path.dirname(dir)) throw new Error(`There is no go.mod in ${root} or above. Set the option "go" of martinelli()`);
  }
}

/** The latest run of wasmc. When its configuration changes, Vite makes a second plugin, which writes the same directories. */
let lastRun: Promise<unknown> = Promise.resolve();

/** Returns the directory that has the node. */
async function compile(source: PluginOptions | ModuleOptions, config: ResolvedConfig, slot = 0): Promise<string> {
  if ("prebuilt" in source) return path.resolve(config.root, source.prebuilt);
  const directories = goDirectories(source.go, config.root);
  const packages = source.go === undefined ? ["auto"] : directories;
  const out = path.join(config.cacheDir, "martinelli", `${config.command}-${slot}`);
  const quality = config.command === "serve" ? 0 : (source.quality ?? 11);
  config.logger.info("building the offline node...");
  try {
    const args = ["tool", "wasmc", "-worker", ...(source.friends ? ["-friends"] : []), "-o", out, "-quality", String(quality), ...packages];
    const run = lastRun.then(() => promisify(execFile)("go", args, { cwd: directories[0] }));
    lastRun = run.catch(() => undefined);
    config.logger.info((await run).stdout.trim());
  } catch (cause) {
    const needs =
      source.go === undefined
        ? 'The edge node needs Go, and the tool wasmc in go.mod. To leave out a package that is only for servers, set the option "go"'
        : 'The edge node needs Go, the directories of the option "go", and the tool wasmc in their go.mod';
    throw new Error(`${needs}. ${(cause as Error).message}`, { cause });
  }
  return out;
}

async function publicFiles({ publicDir, build }: ResolvedConfig): Promise<string[]> {
  const names = publicDir && build.copyPublicDir ? await readdir(publicDir, { recursive: true }).catch(() => []) : [];
  const files = [];
  for (const name of names.map(normalizePath)) {
    const info = await stat(path.join(publicDir, name));
    // Web hosts do not serve files such as .htaccess, _redirects and CNAME.
    const isServed = !/(^|\/)[._]/.test(name) && path.extname(name) !== "";
    if (info.isFile() && isServed && info.size <= largestPublicFile) files.push(name);
  }
  return files;
}

/** Tells the service worker the files of the build. Its text then changes with any of them, so browsers install it again. */
async function listFiles(out: string, names: string[]): Promise<void> {
  const kept = names.filter((name) => name !== serviceWorkerFile && !/^\.|\.(br|gz|map)$/.test(name)).sort();
  const hash = createHash("sha256");
  for (const name of kept) hash.update(name).update(await readFile(path.join(out, name)));
  const build = { version: hash.digest("hex").slice(0, 16), files: kept.map((name) => name.replace(/[%#?]/g, encodeURIComponent)) };
  const file = path.join(out, serviceWorkerFile);
  await writeFile(file, `const martinelliBuild = ${JSON.stringify(build)};\n${await readFile(file, "utf8")}`);
}

/** Stops the Follower of the previous dev server. When Vite restarts, it closes that server only after it has created the next one. */
let stopFollowing: (() => void) | undefined;

/** Follows the builds of `martinelli dev`, which describes them in a file. Vite's overlay shows their problems, as text. */
function followDev(file: string, options: PluginOptions | ModuleOptions, server: ViteDevServer): Follower {
  const follower = new Follower((slot) => compile(options, server.config, slot), {
    reload() {
      server.moduleGraph.invalidateAll();
      server.ws.send({ type: "full-reload" });
    },
    show(message) {
      // Without a page, Vite would keep the error for the next one, even if it is fixed by then.
      if (server.ws.clients.size > 0) server.ws.send({ type: "error", err: { message, stack: "" } });
    },
    log: (line) => console.log(`martinelli: ${line}`),
  });
  server.ws.on("connection", () => follower.showProblem());
  stopFollowing?.();
  stopFollowing = follower.follow(file);
  server.httpServer?.once("close", stopFollowing);
  return follower;
}

/** Builds the edge node with the application, and a service worker that keeps both in the browser. */
export function martinelli(options: PluginOptions | ModuleOptions = {}): Plugin {
  const filesModule = sibling("../offline/files");
  let config: ResolvedConfig;
  let compiled: Promise<string> | undefined;
  let follower: Follower | undefined;
  const installs = () => config.command === "build" && !config.build.ssr && options.serviceWorker !== false;
  return {
    name: "martinelli",
    // A bundled dependency would lose its worker, and this plugin would not see its modules.
    config: () => ({ optimizeDeps: { exclude: ["@martinelli/client"] }, ssr: { noExternal: ["@martinelli/client"] } }),
    onLog(_, { code, id, message }) {
      // "use client" in the hooks is for frameworks that render on a server.
      if (code === "MODULE_LEVEL_DIRECTIVE" && id?.startsWith(ownDirectory)) return false;
      // Vite 8 warns of slow plugins. This one waits for the Go compiler, and has said so.
      if (code === "PLUGIN_TIMINGS" && message.includes("plugin martinelli ")) return false;
      return undefined;
    },
    configResolved(resolved) {
      config = resolved;
      if (installs() && URL.canParse(config.base)) {
        throw new Error("A service worker must come from the page's origin. Make base a path, or set serviceWorker to false");
      }
    },
    configureServer(server) {
      if (process.env.MARTINELLI_DEV) follower = followDev(process.env.MARTINELLI_DEV, options, server);
      if (follower || "prebuilt" in options) return;
      server.watcher.add(goDirectories(options.go, config.root));
      server.watcher.on("all", (_, file) => {
        if (!file.endsWith(".go")) return;
        // The page shows an error when it loads the module.
        compiled &&= compile(options, config);
        compiled?.catch(() => undefined);
        server.moduleGraph.invalidateAll();
        server.ws.send({ type: "full-reload" });
      });
    },
    // New types would not fit the server that still runs.
    handleHotUpdate: ({ file }) => (follower && path.basename(file) === "grain_gen.ts" ? [] : undefined),
    buildStart() {
      if (config.command === "build") compiled = undefined;
      if (installs()) this.emitFile({ type: "chunk", id: sibling("service-worker"), fileName: serviceWorkerFile });
    },
    resolveId: {
      order: "pre",
      handler(id, _, options) {
        // Vite scans for dependencies before `martinelli dev` has generated the code, and would report each new name as an error.
        const isScan = "scan" in options && options.scan === true;
        if (follower && isScan && /(^|\/)grain_gen(\.[jt]s)?$/.test(id)) return `\0${id}`;
        return id === nodeModule ? `\0${nodeModule}` : null;
      },
    },
    // Vite 5 passes no options when it builds for browsers.
    async load(id, { ssr }: { ssr?: boolean | undefined } = {}) {
      if (id.replace(/\?.*/, "") === filesModule) return `export { built } from "${nodeModule}";`;
      if (id !== `\0${nodeModule}`) return null;
      if (ssr) return `export const built = { wasm: "", loader: "" };`; // A server runs no node.
      const dir = await (follower?.node() ?? (compiled ??= compile(options, config)));
      const urlOf = (name: string) => JSON.stringify(`${normalizePath(path.join(dir, name))}?url`);
      const relay = options.friends ? `import { relay } from ${JSON.stringify(sibling("../friends/relay"))};` : "const relay = undefined;";
      const head = `import loader from ${urlOf("wasm_exec.js")}; ${relay}`;
      const source = await readFile(path.join(dir, "main.wasm"));
      const hash = createHash("sha256").update(source).digest("hex").slice(0, 16);
      if (config.command === "serve") {
        return `${head} import wasm from ${urlOf("main.wasm")}; export const built = { wasm: wasm + "?build=${hash}", loader, relay };`;
      }
      const fileName = path.posix.join(config.build.assetsDir, `node-${hash}.wasm`);
      const wasm = this.emitFile({ type: "asset", fileName, source });
      this.emitFile({ type: "asset", fileName: `${fileName}.br`, source: await readFile(path.join(dir, "main.wasm.br")) });
      const serviceWorker = installs() ? path.posix.relative(config.build.assetsDir, serviceWorkerFile) : "";
      return `${head} export const built = { wasm: import.meta.ROLLUP_FILE_URL_${wasm}, loader, relay, serviceWorker: "${serviceWorker}" };`;
    },
    async writeBundle({ dir }, bundle) {
      if (installs() && dir) await listFiles(dir, [...Object.keys(bundle), ...(await publicFiles(config))]);
    },
  };
}
