// Follows one file for `useFile` (react.ts). Each round shows what the device has (device.ts), and then asks a silo whether that is still
// the key's file. The next round begins when the device changes the file, when the client connects, or after a delay if the silos have
// sent no file.
import type { Client } from "../client.js";
import { fromProblem, isTransient, type MartinelliError, typed } from "../errors.js";
import { onAbort, sleep } from "../retry.js";
import type { FileRef } from "../schema.js";
import { closed } from "../socket.js";
import { fileId, type Found } from "./database.js";
import { deviceOf, onFileChange } from "./device.js";
import { pauseAfter, request, tagOf, wholeFile } from "./request.js";

/** What a page can show of a file. */
export interface FileState {
  /**
   * - `"loading"`: nothing is known yet.
   * - `"waiting"`: it was saved on this device, and the silos do not have it yet.
   * - `"ready"`: it is the silos' file, or the device's copy of that.
   * - `"missing"`: the key has no file. Another device may still be uploading it, so the hook keeps looking.
   * - `"refused"`: the silos refuse to send it, or have refused this device's upload.
   * - `"offline"`: no silo answers, and the device has no copy.
   */
  readonly state: "loading" | "waiting" | "ready" | "missing" | "refused" | "offline";
  /** The address of the contents. A waiting or refused upload has one too. */
  readonly url?: string | undefined;
  /** Why the file is missing, refused or offline. */
  readonly error?: MartinelliError | undefined;
}

/** For how many milliseconds a round waits for the device, before it asks a silo. */
const deviceTime = 1000;

/** The media types that no browser runs as a page. Silos send all others as plain bytes (grains/files/internal/host/http_get.go). */
const harmless =
  /^(image\/(png|jpeg|gif|webp|avif|heic)|audio\/(mpeg|mp4|ogg|wav|webm)|video\/(mp4|ogg|webm|quicktime)|application\/(pdf|json|zip)|text\/(plain|csv))(;[^,]*)?$/;

/** Returns a blob: address that is safe to open. It has the page's origin, and a saved file has whatever type its author chose. */
export function addressOfBlob(blob: Blob): string {
  return URL.createObjectURL(harmless.test(blob.type) ? blob : blob.slice(0, blob.size, "application/octet-stream"));
}

/** Reports the states of a file until the signal aborts. Its addresses end then. */
export async function watchFile(client: Client, ref: FileRef, onState: (state: FileState) => void, signal: AbortSignal): Promise<void> {
  const device = deviceOf(client);
  const file = fileId(ref.target);
  const life = device ? AbortSignal.any([signal, device.life]) : signal;
  let shown: (Found & { url: string }) | undefined;
  let round = new AbortController();
  let isPaused = false;
  /** The result of a lookup on the device that arrived too late for the previous round. */
  let late: Found | undefined;

  function show(state: FileState["state"], found?: Found, error?: MartinelliError): void {
    const last = shown;
    shown = found && { ...found, url: last?.version === found.version ? last.url : addressOfBlob(found.blob) };
    if (!signal.aborted) onState({ state, url: shown?.url, error });
    if (last && last.url !== shown?.url) URL.revokeObjectURL(last.url);
  }

  /** Returns what the device has, if it answers in time. A later answer begins a new round, unless the silos' file is better. */
  async function findOnDevice(): Promise<Found | undefined> {
    let found = late;
    late = undefined;
    if (found || !device) return found;

    const own = round;
    let isLate = false;
    const answered = new AbortController();
    void device.find(file, shown).then((answer) => {
      found = answer;
      answered.abort();
      if (!isLate || !answer || own !== round || own.signal.aborted || (shown && !answer.upload)) return;
      late = answer;
      own.abort();
    });

    // The silos' file must not replace an upload that is shown.
    await sleep(shown?.upload ? Infinity : deviceTime, AbortSignal.any([own.signal, answered.signal]));
    isLate = true;
    return found;
  }

  /** Returns the error after which to look again. The device's failures show only in the offline status: the silos have the file. */
  async function look(): Promise<MartinelliError | undefined> {
    const { signal } = round;
    let found = await findOnDevice();
    if (round.signal.aborted) return undefined;
    if (found?.upload) {
      const { problem } = found.upload;
      show(problem ? "refused" : "waiting", found, problem && fromProblem(problem));
      return undefined;
    }
    if (!shown?.upload) found ??= shown; // The device may have had no storage space for it.
    if (found || shown) show(found ? "ready" : "loading", found);
    try {
      const known = found;
      const what = { method: "GET", signal, unless: known?.tag, user: device?.user, once: true } as const;
      found = await request(client, ref, what, async (response): Promise<Found> => {
        if (known && response.status === 304) return known;
        const tag = tagOf(response);
        if (!tag) throw new Error("The answer has no ETag. Check the url and the proxy");
        return { blob: await wholeFile(response), version: tag, tag };
      });
      signal.throwIfAborted();
      void device?.keep(file, found);
      show("ready", found);
      return undefined;
    } catch (thrown) {
      const error = typed(thrown);
      const isGone = ["NoFile", "Denied"].includes(error.code);
      if (isGone) void device?.forget(file);
      if (signal.aborted || (found && !isGone)) return error;
      show(error.code === "NoFile" ? "missing" : isTransient(error) ? "offline" : "refused", undefined, error);
      return error;
    }
  }

  onFileChange(file, () => round.abort(), life);
  const stopListening = client.onConnection(({ status }) => status === "online" && isPaused && round.abort());
  onAbort(life, () => round.abort());
  for (let failures = 0; !life.aborted; round = new AbortController()) {
    isPaused = false;
    const error = await look();
    isPaused = true;
    await sleep(error ? pauseAfter(failures++, error) : Infinity, round.signal);
    if (round.signal.aborted) failures = 0;
  }
  stopListening();
  show("refused", undefined, closed());
}
