// The entry point `@martinelli/client/files`: upload, download and removal of the files that silos store. They go by HTTP, also with a
// client that has a socket. request.ts sends and repeats them. An error's "fate" says whether the request took effect: see errors.ts.
// `save` leaves the upload to the device (device.ts), so it also works offline.
import type { HttpClient } from "../calls.js";
import type { Client } from "../client.js";
import { badResponse } from "../errors.js";
import type { FileRef } from "../schema.js";
import { closed } from "../socket.js";
import { type FileAddress, signAddress } from "./address.js";
import { fileId } from "./database.js";
import { checkReadable, deviceOf, fileChanged, noStorage } from "./device.js";
import type { Progress } from "./progress.js";
import { type FileInfo, request, storedInfo, wholeFile } from "./request.js";

export type { FileAddress, FileInfo, FileRef, Progress };

export interface FileOptions {
  /** Ends the request. A transfer has no timeout. After its first failure, it is repeated for up to the client's `timeout`. */
  signal?: AbortSignal | undefined;
}

export interface AddressOptions extends FileOptions {
  /**
   * The name under which a browser saves the file, such as the `name` of the uploaded `File`. It has at most 255 characters. The default
   * is the end of the key, which browsers prefer to a link's attribute `download`. Silos up to release 0.5 ignore it.
   */
  name?: string | undefined;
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
  const send = () => request(client, ref, { ...options, method: "PUT", content }, (response) => storedInfo(response, content));
  const info = await (deviceOf(client)?.overtake(fileId(ref.target), send) ?? send());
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

/**
 * Deletes the file of a key, if there is one. It needs a connection.
 * Without the option `if`, it first cancels the uploads of that key that `save` has left waiting, also if it then fails.
 */
export async function remove(client: HttpClient, ref: FileRef, options: ChangeOptions = {}): Promise<void> {
  const device = deviceOf(client);
  const file = fileId(ref.target);
  const cancels = options.if === undefined && device?.waiting.some((upload) => upload.file === file);
  if (cancels) await device?.cancel(file);
  await request(client, ref, { ...options, method: "DELETE", user: cancels ? device?.user : undefined }, ({ status }) => {
    if (status !== 204) throw badResponse("unknown", `status ${status}`);
  });
  await device?.forget(file); // The copy also goes when a silo says that the key has no file.
  if (device) await device.changed(file);
  else fileChanged(file);
}

/**
 * Stores a file on the device, and resolves when it is durable there. `useFile` shows it at once. One of the user's tabs uploads it when
 * it can, once, in place of the key's file, and after the changes that were made before it. Until then it counts in the offline status's
 * `pending`. If the silos refuse it, `useRefusedUploads` has it.
 *
 * A client without the option `offline` uploads the file before it resolves, and fails as {@link upload} does. So does a device that
 * cannot store the file, unless it is offline: the error is "NoStorage" then. It is "Unreadable" if a chosen file has changed on disk.
 */
export async function save(client: HttpClient, ref: FileRef, content: Blob): Promise<void> {
  if (!(content instanceof Blob)) throw new TypeError("Pass a File or a Blob to save");
  const device = deviceOf(client);
  const isOffline = () => device !== undefined && (client as Client).connection.status === "offline";
  try {
    await device?.save(ref, content, isOffline() || !navigator.onLine); // The client may not have tried to connect yet.
    if (device) return;
  } catch (cause) {
    await checkReadable(content);
    if (device?.life.aborted) throw closed();
    if (isOffline()) throw noStorage(cause);
  }
  const send = () => request(client, ref, { method: "PUT", content, user: device?.user }, (response) => storedInfo(response, content));
  await (device?.overtake(fileId(ref.target), send) ?? send());
  fileChanged(fileId(ref.target));
}

/**
 * Returns a signed address of a file, for `<img src>`, `<video src>` or a link. It needs no login, supports ranges, and lasts for
 * `APIConfig.AddressTime`. The rules are asked at each request, for the current user. The error's code is "NoFile" if the key has none.
 */
export function fileAddress(client: HttpClient, ref: FileRef, options: AddressOptions = {}): Promise<FileAddress> {
  return signAddress(client, ref, { signal: options.signal, name: options.name });
}

/** Makes the browser save a blob among the user's downloads. Offer it for a refused upload, of which the user may have no other copy. */
export function exportBlob(blob: Blob, name: string): void {
  const link = document.createElement("a");
  link.href = URL.createObjectURL(blob);
  link.download = name;

  link.click();
  URL.revokeObjectURL(link.href);
}
