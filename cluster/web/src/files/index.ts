// The entry point `@martinelli/client/files`: upload, download and removal of the files that silos store. They go by HTTP, also with a
// client that has a socket. Nothing here is tried again, because a file may be large. After a failure of the connection the next
// request takes the client's next address. An error's "fate" says whether the request took effect: see errors.ts.
import { type HttpClient, settingsKey } from "../calls.js";
import { badResponse, disconnected, type Fate, MartinelliError } from "../errors.js";
import { addressesOf, errorOf, type HttpOptions, isRelative, noHost, tokenOf } from "../http.js";
import type { FileRef } from "../schema.js";
import { type Progress, sendWithProgress } from "./progress.js";

export type { FileRef, Progress };

/** A file as the silos have stored it. */
export interface FileInfo {
  readonly size: number;
  readonly type: string;
  readonly time: Date;
  /** It is new after each upload. */
  readonly tag: string;
}

export interface FileOptions {
  /** Ends the request. There is no timeout. */
  signal?: AbortSignal | undefined;
}

export interface ChangeOptions extends FileOptions {
  /** The tag of the only file that may be changed, or "none" if there must be no file. Otherwise the error is "FileChanged". */
  if?: string | undefined;
}

export interface UploadOptions extends ChangeOptions {
  /** Is called while a browser sends the file, unless the client has its own `fetch`. It is always called at the end. */
  onProgress?: ((progress: Progress) => void) | undefined;
}

/**
 * Stores a `File` or a `Blob` with its type, in place of the key's file.
 * Errors have the codes "TooLarge", "FileQuota" and "Denied", among others. Only one whose fate is "unknown" may have stored it.
 */
export async function upload(client: HttpClient, ref: FileRef, content: Blob, options: UploadOptions = {}): Promise<FileInfo> {
  const info = await request(client, ref, { ...options, method: "PUT", content }, async (response) => {
    const text = await response.text();
    try {
      const { size, type, time, tag } = JSON.parse(text) as Omit<FileInfo, "time"> & { time: string };
      if (size !== content.size || !tag) throw new Error("it does not describe the file");
      return { size, type, time: new Date(time), tag };
    } catch (cause) {
      throw badResponse("unknown", cause);
    }
  });
  options.onProgress?.({ sent: content.size, total: content.size });
  return info;
}

/**
 * Fetches a whole file. The error's code is "NoFile" if the key has none.
 * A type that a browser could run comes as "application/octet-stream", so an address of the blob is safe to open.
 */
export function download(client: HttpClient, ref: FileRef, options: FileOptions = {}): Promise<Blob> {
  return request(client, ref, { signal: options.signal, method: "GET" }, (response) => response.blob());
}

/** Deletes the file of a key, if there is one. */
export function remove(client: HttpClient, ref: FileRef, options: ChangeOptions = {}): Promise<void> {
  return request(client, ref, { ...options, method: "DELETE" }, ({ status }) => {
    if (status !== 204) throw badResponse("unknown", `status ${status}`);
  });
}

type Request = UploadOptions & { method: "GET" | "PUT" | "DELETE"; content?: Blob };

/** Which of its addresses a client uses for files. */
const current = /* @__PURE__ */ new WeakMap<HttpOptions, number>();

async function request<T>(client: HttpClient, ref: FileRef, what: Request, read: (response: Response) => T | Promise<T>): Promise<T> {
  const settings = client[settingsKey];
  if (!settings) throw new TypeError("Files require a client from createClient or createHttpClient");
  const addresses = addressesOf(settings);
  const at = current.get(settings) ?? 0;
  const address = addresses[at] ?? "";
  if (!settings.fetch && isRelative(address)) throw noHost();
  const { method, content = null, signal = null, onProgress } = what;
  let fate: Fate = "not-run";
  try {
    const { url, headers } = await prepare(settings, address, ref, what);
    signal?.throwIfAborted();
    if (method !== "GET") fate = "unknown";
    const response =
      content && onProgress && !settings.fetch && typeof XMLHttpRequest === "function"
        ? await sendWithProgress(url, headers, content, onProgress, signal)
        : await (settings.fetch ?? fetch)(url, { method, headers, body: content, signal, redirect: "manual" });
    if (!response.ok) throw await errorOf(response);
    return await read(response);
  } catch (cause) {
    if (signal?.aborted) throw new MartinelliError({ code: "Cancelled", message: "The request was cancelled", fate, cause });
    const error = cause instanceof MartinelliError ? cause : disconnected(fate, cause);
    if (!error.status || error.status > 500) current.set(settings, (at + 1) % addresses.length);
    throw error;
  }
}

async function prepare(settings: HttpOptions, address: string, { target }: FileRef, what: Request) {
  try {
    const headers = new Headers();
    const bearer = await tokenOf(settings);
    if (bearer) headers.set("Authorization", `Bearer ${bearer}`);
    if (what.content) headers.set("Content-Type", what.content.type || "application/octet-stream");
    if (what.if === "none") headers.set("If-None-Match", "*");
    else if (what.if !== undefined) headers.set("If-Match", `"${what.if}"`);
    const key = encodeURIComponent(target.key ?? "");
    // URLs lose these segments, so such a key goes into the query.
    const url = `${address}/files/${target.name}/${["", ".", ".."].includes(key) ? `-?key=${key}` : key}`;
    return { url, headers };
  } catch (cause) {
    throw new MartinelliError({ code: "NotSent", message: `The request was not sent: ${String(cause)}`, fate: "not-run", cause });
  }
}
