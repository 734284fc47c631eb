// Signed addresses of files, which elements load without the client's token. `watchAddress` keeps one valid for `useFileAddress`.
//
// A new address makes an image load again, and a video start again. So while an element of the document uses the address, it is replaced
// only when that element fails, or needs more data after the expiry. A player is then put back to where it was.
import type { HttpClient } from "../calls.js";
import type { Client } from "../client.js";
import { badResponse, type MartinelliError, typed } from "../errors.js";
import { parse } from "../http.js";
import { onAbort, sleep } from "../retry.js";
import type { FileRef } from "../schema.js";
import { closed } from "../socket.js";
import { fileId } from "./database.js";
import { deviceOf, onFileChange } from "./device.js";
import { pauseAfter, request, type Request, wholeFile } from "./request.js";
import { addressOfBlob } from "./watch.js";

/** An address with which anybody can read one file as the user who has asked for it. */
export interface FileAddress {
  readonly url: string;
  /** When the address expires, by this device's clock. `Revoke` invalidates it earlier. */
  readonly expires: Date;
}

/** How often in a row an address is replaced because its element has failed. The file may be one that the browser cannot decode. */
const maxFailures = 3;
/**
 * A failure after an address has worked for this many milliseconds does not count as consecutive. Timers also check the clock at this
 * interval.
 */
const settleTime = 10_000;

export function signAddress(
  client: HttpClient,
  ref: FileRef,
  what: Pick<Request, "signal" | "user" | "once" | "name">,
): Promise<FileAddress> {
  const asked = Date.now();
  return request(client, ref, { ...what, method: "GET", route: "addresses" }, async (response, base) => {
    const { path, expiresIn } = (parse(await response.text(), response) ?? {}) as { path?: string; expiresIn?: number };
    if (!path?.startsWith("/files/") || !expiresIn) throw badResponse("not-run", "it has no address");
    return { url: base + path, expires: new Date(asked + 1000 * expiresIn) };
  });
}

function elementsWith(url: string): (HTMLImageElement | HTMLMediaElement)[] {
  if (typeof document === "undefined") return [];
  const all = document.querySelectorAll<HTMLImageElement | HTMLMediaElement>("img, video, audio");
  return [...all].filter(({ src }) => src === url);
}

/** Waits until an address must be replaced, and reports whether that is because an element has failed. */
async function untilStale({ url, expires }: FileAddress, mayFail: boolean, signal: AbortSignal): Promise<boolean> {
  const due = Date.now() + Math.max(0.8 * (expires.getTime() - Date.now()), 1000);
  const stale = new AbortController();
  const ended = AbortSignal.any([signal, stale.signal]);
  let hasFailed = false;
  const notice = ({ type, target }: Event) => {
    if (!elementsWith(url).some((one) => one === target)) return;
    hasFailed = type === "error";
    if ((hasFailed && mayFail) || Date.now() >= expires.getTime()) stale.abort();
  };
  // These events do not bubble, but the document can capture them. Safari reports no error for a seek that is refused.
  if (typeof document !== "undefined")
    for (const type of ["error", "waiting", "stalled", "seeking"])
      document.addEventListener(type, notice, { capture: true, signal: ended });
  while (!ended.aborted && (Date.now() < due || elementsWith(url).length > 0)) {
    // Timers stand still while a device sleeps, and the clock does not.
    await sleep(Date.now() < due ? Math.min(due - Date.now(), settleTime) : settleTime, ended);
  }
  stale.abort();
  return hasFailed;
}

/** The players that were playing when they failed. Chromium pauses those. */
const interrupted = /* @__PURE__ */ new WeakSet<EventTarget>();

function noteInterruption({ target }: Event): void {
  if (target instanceof HTMLMediaElement && target.error) interrupted.add(target);
}

/** Makes the players that use an address resume from their current positions, once they have loaded the next address. */
function resumePlayers(url: string, signal: AbortSignal): void {
  for (const player of elementsWith(url)) {
    if (!("play" in player)) continue;
    const { currentTime, playbackRate, readyState } = player;
    const paused = !interrupted.delete(player) && player.paused;
    if (paused && readyState === 0) continue;
    if (player.preload === "none") player.preload = "metadata"; // Otherwise it would not load the next address.
    const resume = () => {
      if (readyState > 0) Object.assign(player, { currentTime, playbackRate }); // Otherwise the last saved position stays.
      if (paused) player.pause();
      else player.play().catch(() => undefined); // If the browser wants a gesture, the user presses play.
    };
    player.addEventListener("loadedmetadata", resume, { once: true, signal });
  }
}

/** Reports an address of a file, and each later one, until the signal aborts. */
export async function watchAddress(
  client: Client,
  ref: FileRef,
  onAddress: (address: { url?: string; error?: MartinelliError }) => void,
  signal: AbortSignal,
  name?: string,
): Promise<void> {
  const device = deviceOf(client);
  const file = fileId(ref.target);
  const life = device ? AbortSignal.any([signal, device.life]) : signal;
  let shown: string | undefined;
  let pause = new AbortController();

  function show(address: { url?: string; error?: MartinelliError }): void {
    if (shown) resumePlayers(shown, life);
    if (!signal.aborted) onAddress(address);
    shown = address.url;
  }

  /**
   * Returns a signed address. It returns a Blob instead for an upload that the silos do not have yet, or if the silos cannot sign
   * addresses, as in release 0.4.
   */
  async function obtain(): Promise<FileAddress | Blob> {
    const found = await device?.find(file);
    if (found?.upload) return found.blob;
    const what = { signal: life, user: device?.user, once: true };
    return signAddress(client, ref, { ...what, name }).catch((error: unknown) => {
      if (!["NotFound", "TooLarge"].includes(typed(error).code)) throw error;
      return request(client, ref, { ...what, method: "GET" }, wholeFile);
    });
  }

  if (typeof document !== "undefined") document.addEventListener("pause", noteInterruption, { capture: true, signal: life });
  onFileChange(file, () => pause.abort(), life);
  const stopListening = client.onConnection(({ status }) => status === "online" && pause.abort());
  onAbort(life, () => pause.abort());
  for (let failures = 0; !life.aborted; pause = new AbortController()) {
    try {
      const address = await obtain();
      if (address instanceof Blob) {
        const url = addressOfBlob(address);
        onAbort(life, () => URL.revokeObjectURL(url));
        show({ url });
        await sleep(Infinity, life);
        continue;
      }
      if (!shown) failures = 0;
      show({ url: address.url });
      const since = Date.now();
      const hasFailed = await untilStale(address, failures < maxFailures, life);
      failures = hasFailed && Date.now() - since < settleTime ? failures + 1 : 0;
      if (failures > 1) await sleep(pauseAfter(failures), life);
    } catch (thrown) {
      const error = typed(thrown);
      // Without a silo, an element keeps what it has loaded.
      if (!shown || ["NoFile", "Denied"].includes(error.code)) show({ error });
      await sleep(pauseAfter(failures++, error), pause.signal);
    }
  }
  stopListening();
  show({ error: closed() });
}
