// The entry point `@martinelli/client/files`: upload, download and removal of the files that silos store. They go by HTTP, also with a
// client that has a socket. request.ts sends and repeats them. An error's "fate" says whether the request took effect: see errors.ts.
import type { HttpClient } from "../calls.js";
import { badResponse } from "../errors.js";
import { parse } from "../http.js";
import type { FileRef } from "../schema.js";
import type { Progress } from "./progress.js";
import { request, wholeFile } from "./request.js";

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
  /** Ends the request. A transfer has no timeout. After its first failure, it is repeated for up to the client's `timeout`. */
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
 * The upload is not repeated after that, because it could undo a later change. A client sends six files at a time, and the others wait.
 */
export async function upload(client: HttpClient, ref: FileRef, content: Blob, options: UploadOptions = {}): Promise<FileInfo> {
  const info = await request(client, ref, { ...options, method: "PUT", content }, async (response) => {
    const answer = parse(await response.text(), response);
    try {
      const { size, type, time, tag } = answer as Omit<FileInfo, "time"> & { time: string };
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
 * Fetches a whole file, and starts again if the transfer is cut off. The error's code is "NoFile" if the key has none.
 * A type that a browser could run comes as "application/octet-stream", so an address of the blob is safe to open.
 */
export function download(client: HttpClient, ref: FileRef, options: FileOptions = {}): Promise<Blob> {
  return request(client, ref, { signal: options.signal, method: "GET" }, wholeFile);
}

/** Deletes the file of a key, if there is one. */
export function remove(client: HttpClient, ref: FileRef, options: ChangeOptions = {}): Promise<void> {
  return request(client, ref, { ...options, method: "DELETE" }, ({ status }) => {
    if (status !== 204) throw badResponse("unknown", `status ${status}`);
  });
}
