// Sends the requests of files/index.ts, and repeats them while that is safe: a download after any transient error, and a change only if
// it has not run. After a failure of the connection, the next attempt takes the client's next address.
import { type HttpClient, settingsKey } from "../calls.js";
import { type Client, socketKey } from "../client.js";
import { badResponse, disconnected, type Fate, isTransient, MartinelliError } from "../errors.js";
import { addressesOf, errorOf, fetchFailed, type HttpOptions, isRelative, noHost, parse, tokenOf } from "../http.js";
import type { Link } from "../protocol.js";
import { backoff, defaultTimeout, either, sessionChanged, sleep } from "../retry.js";
import type { FileRef } from "../schema.js";
import { type Progress, sendWithProgress } from "./progress.js";
import { type Token, tokensOfOneUser } from "./token.js";

/** A file as the silos have stored it. */
export interface FileInfo {
  readonly size: number;
  readonly type: string;
  readonly time: Date;
  /** It is new after each upload. */
  readonly tag: string;
}

/** One request, with the options that index.ts describes. */
export interface Request {
  method: "GET" | "HEAD" | "PUT" | "DELETE";
  /** The first segment of the path. The default is "files". */
  route?: "addresses";
  content?: Blob;
  signal?: AbortSignal | undefined;
  if?: string | undefined;
  onProgress?: ((progress: Progress) => void) | undefined;
  /** Is called with each error after which the request is repeated. With it, the repetitions have no time limit. */
  onRetry?: (error: MartinelliError) => void;
  /** The caller repeats the request, and keeps the file itself. So it bypasses the browser's cache. */
  once?: boolean;
  /** The tag of a file that the caller has. The response has the status 304 if that is still the key's file. */
  unless?: string | undefined;
  /** A PUT without contents asks whether the silo would accept an upload of this size. */
  checkSize?: number;
  /** The file name of the downloads from an address. */
  name?: string | undefined;
  /** The silo refuses the request if the login is not this principal's. Silos of release 0.4 do not check that. */
  user?: string | undefined;
}

/** What a request needs of a client. */
export type Sender = Pick<HttpClient, typeof settingsKey> & Partial<Pick<Client, typeof socketKey | "connection">>;

/** `base` is the address of the API that has answered. */
type Read<T> = (response: Response, base: string) => T | Promise<T>;

/** What the requests of one client share. */
interface Shared {
  readonly settings: HttpOptions;
  /** The index of the address in use. */
  address: number;
  /** How many uploads are running. */
  uploads: number;
  /** The functions that start the waiting uploads, in their order. */
  readonly waiting: Set<() => void>;
}

const shared = /* @__PURE__ */ new WeakMap<HttpOptions, Shared>();

/**
 * The limit on concurrent uploads. This many fit into the memory that a silo always grants a user. HTTP/2 would otherwise send hundreds at
 * once.
 */
const uploadsAtOnce = 6;

export async function request<T>(client: Sender, ref: FileRef, what: Request, read: Read<T>): Promise<T> {
  const settings = client[settingsKey];
  if (!settings) throw new TypeError("Files require a client from createClient or createHttpClient");
  const state = shared.get(settings) ?? { settings, address: 0, uploads: 0, waiting: new Set() };
  shared.set(settings, state);
  const isSameUser = userOf(client);
  const token = socketKey in client && client[socketKey] ? () => tokenOf(settings) : tokensOfOneUser(settings);
  const signal = what.signal ?? new AbortController().signal;

  async function repeat(): Promise<T> {
    let deadline = what.onRetry && Infinity;
    for (let failures = 0; ; failures++) {
      if (!isSameUser()) throw sessionChanged();
      try {
        return await attempt(state, token, ref, what, read, failures > 0);
      } catch (error) {
        if (what.once || !(error instanceof MartinelliError) || !(what.method === "GET" ? isTransient(error) : error.retry)) throw error;
        const pause = backoff(failures, error);
        deadline ??= Date.now() + (state.settings.timeout ?? defaultTimeout);
        if (Date.now() + pause > deadline) throw error;
        what.onRetry?.(error);
        await sleep(pause, signal);
      }
    }
  }

  if (what.content && state.uploads >= uploadsAtOnce) token().catch(() => undefined); // Notes the user. The attempt reports an error.
  return what.content ? runQueued(state, signal, repeat) : repeat();
}

/** Runs an upload when fewer than `uploadsAtOnce` are running. An upload that ends starts the next one in the queue. */
async function runQueued<T>(state: Shared, signal: AbortSignal, upload: () => Promise<T>): Promise<T> {
  if (state.uploads < uploadsAtOnce) state.uploads++;
  else {
    let start: () => void = () => undefined;
    await either(new Promise<void>((resolve) => state.waiting.add((start = resolve))), signal);
    if (state.waiting.delete(start)) return upload(); // It was cancelled, and fails without a request.
  }
  try {
    return await upload();
  } finally {
    const [next] = state.waiting;
    if (next && state.waiting.delete(next)) next();
    else state.uploads--;
  }
}

/** Returns a function that reports whether the client still has its current user. A waiting request must not be sent as another user. */
function userOf(client: Sender): () => boolean {
  const socket = client[socketKey] as Link | undefined;
  const { session, login } = socket ?? {};
  const isClosed = () => client.connection?.status === "closed";
  const wasClosed = isClosed();
  return () => isClosed() === wasClosed && (session && socket?.session ? session === socket.session : login === socket?.login);
}

async function attempt<T>(state: Shared, token: Token, ref: FileRef, what: Request, read: Read<T>, isRepeated: boolean): Promise<T> {
  const { settings, address: at } = state;
  const addresses = addressesOf(settings);
  const address = addresses[at] ?? "";
  if (!settings.fetch && isRelative(address)) throw noHost();
  const { method, content = null, signal = null, onProgress } = what;
  const reads = method === "GET" || method === "HEAD";
  let fate: Fate = "not-run";
  try {
    const { url, headers } = await prepare(token, address, ref, what);
    signal?.throwIfAborted();
    if (!reads) fate = "unknown";
    const init: RequestInit = { method, headers, body: content, signal, redirect: "manual" };
    // The browser may have cached a truncated response as the whole file.
    if (method === "GET" && isRepeated) init.cache = "reload";
    if (reads && what.once) init.cache = "no-store";
    const response =
      content && onProgress && !settings.fetch && typeof XMLHttpRequest === "function"
        ? await sendWithProgress(url, headers, content, onProgress, signal)
        : await (settings.fetch ?? fetch)(url, init);
    if (!response.ok && !(what.unless && response.status === 304))
      throw await (method === "HEAD" ? statusError(response) : errorOf(response));
    return await read(response, address);
  } catch (cause) {
    if (signal?.aborted) throw new MartinelliError({ code: "Cancelled", message: "The request was cancelled", fate, cause });
    const error = cause instanceof MartinelliError ? cause : reads ? disconnected(fate, cause) : fetchFailed(cause);
    if (!error.status || error.status > 500) state.address = (at + 1) % addresses.length;
    throw error;
  }
}

/** The equivalent of `errorOf` for a response without a body. */
function statusError({ status }: Response): MartinelliError {
  const message = `The server has answered with status ${status}`;
  return new MartinelliError({ code: "BadStatus", message, fate: "not-run", status, retry: status === 408 || status === 429 });
}

/** Returns the delay in milliseconds before the next attempt of work that is retried forever: exponential backoff, up to 30 seconds. */
export function pauseAfter(failures: number, error?: unknown): number {
  const pause = Math.min(500 * 2 ** failures, 30_000);
  return (error instanceof MartinelliError ? (error.retryAfter ?? 0) * 1000 : 0) + (pause * (1 + Math.random())) / 2;
}

/** Returns the file's tag. A proxy that compresses may have added a prefix or a suffix to the ETag. */
export function tagOf({ headers }: Response): string | undefined {
  return /"(\w+)/.exec(headers.get("ETag") ?? "")?.[1];
}

/** Returns the size of the whole file. Older silos send only the Content-Length. */
export function sizeOf({ headers }: Response): number {
  return Number(headers.get("Martinelli-File-Size") ?? (headers.has("Content-Encoding") ? 0 : headers.get("Content-Length")));
}

/** Reads the answer to an upload. */
export async function storedInfo(response: Response, content: Blob): Promise<FileInfo> {
  const answer = parse(await response.text(), response);
  try {
    const { size, type, time, tag } = answer as Omit<FileInfo, "time"> & { time: string };
    if (size !== content.size || !tag) throw new Error("it does not describe the file");
    return { size, type, time: new Date(time), tag };
  } catch (cause) {
    throw badResponse("unknown", cause);
  }
}

/**
 * Reads a download, and fails if it is too short. Over HTTP/2, browsers do not check that, and a proxy may hide that the silo aborted it.
 * The next attempt does not ask for the rest, because a silo checks the hash only of a whole file.
 */
export async function wholeFile(response: Response): Promise<Blob> {
  const blob = await response.blob();
  const size = sizeOf(response);
  if (blob.size >= size) return blob;
  const message = `The download was cut off after ${blob.size} of ${size} bytes. Try again`;
  throw new MartinelliError({ code: "Disconnected", message, fate: "not-run", retry: true });
}

async function prepare(token: Token, address: string, { target }: FileRef, what: Request) {
  try {
    const headers = new Headers();
    const bearer = await token();
    if (bearer) headers.set("Authorization", `Bearer ${bearer}`);
    if (what.content) headers.set("Content-Type", what.content.type || "application/octet-stream");
    if (what.if === "none") headers.set("If-None-Match", "*");
    else if (what.if !== undefined) headers.set("If-Match", `"${what.if}"`);
    if (what.unless) headers.set("If-None-Match", `"${what.unless}"`);
    if (what.checkSize) headers.set("Martinelli-Check-Size", String(what.checkSize));
    if (what.user) headers.set("Martinelli-Principal", encodeURIComponent(what.user));
    // A name that was cut may end in half a character, which encodeURIComponent refuses.
    if (what.name) headers.set("Martinelli-File-Name", encodeURIComponent(what.name.replace(/\p{Surrogate}/gu, "\ufffd")));
    const key = encodeURIComponent(target.key ?? "");
    // URL normalization drops these path segments, so such a key goes into the query string.
    const url = `${address}/${what.route ?? "files"}/${target.name}/${["", ".", ".."].includes(key) ? `-?key=${key}` : key}`;
    return { url, headers };
  } catch (cause) {
    throw new MartinelliError({ code: "NotSent", message: `The request was not sent: ${String(cause)}`, fate: "not-run", cause });
  }
}
