// Sends the waiting uploads of a DeviceFiles (device.ts). Every tab runs an Uploader, and a Web Lock for each file decides which of them
// sends it. So a tab that is closed, frozen or signed out holds up nothing.
//
// An upload is stored once, although answers get lost and tabs crash. Before its first attempt, the key's tag is noted in the database,
// and each attempt replaces only the file with that tag. If the key has another file later, an earlier attempt has stored it, or somebody
// else has. The silos keep nothing of a deleted file, so a new file that is deleted before its lost answer is noticed is stored again.
import { MartinelliError, type Problem } from "../errors.js";
import { withLock } from "../locks.js";
import type { OfflineStore } from "../offline/types.js";
import { defaultTimeout, sleep } from "../retry.js";
import type { Socket } from "../socket.js";
import type { Upload } from "./database.js";
import { checkReadable, type DeviceFiles } from "./device.js";
import { pauseAfter, request, type Sender, sizeOf, storedInfo, tagOf } from "./request.js";

const filesAtOnce = 3;
/** A silo reads at most this many bytes of an upload that it refuses. */
const maxDiscardedBytes = 256 << 10;

/** The work on one upload: the wait for its lock, one attempt, and the delay after a failure. */
interface Job {
  readonly version: string;
  readonly login: number;
  readonly life: AbortController;
  isSending: boolean;
}

/** Reports whether repeating an upload will not help. A login that has expired, or a proxy without silos, is no reason to give up. */
function isRefusal(error: MartinelliError): boolean {
  const { status = 0 } = error;
  const cannotBeSent = error.code === "Unreadable" || error.cause instanceof URIError;
  return cannotBeSent || (status >= 400 && status < 500 && status !== 401 && status !== 408 && !error.retry);
}

function changedMeanwhile(): MartinelliError {
  const message = "The key has a file that may not be this upload. Retry the upload to replace it, or save it under a new key";
  return new MartinelliError({ code: "FileChanged", message, fate: "unknown", status: 412 });
}

export class Uploader {
  readonly #device: DeviceFiles;
  readonly #client: Sender;
  readonly #socket: Socket;
  readonly #store: OfflineStore;
  /** The running jobs, at most one per file, so that the uploads of one key keep their order. */
  readonly #jobs = new Map<string, Job>();
  readonly #failures = new Map<string, number>();
  #isListening = false;
  #isFrozen = false;

  constructor(device: DeviceFiles, client: Sender, socket: Socket, store: OfflineStore) {
    this.#device = device;
    this.#client = client;
    this.#socket = socket;
    this.#store = store;
    store.onStatus(() => this.#advance()); // The status follows the device's uploads too.
    const freeze = ({ type }: Event) => {
      this.#isFrozen = type === "freeze" || type === "pagehide";
      this.#advance();
      if (this.#isFrozen) device.database.disconnect();
      else void device.resume();
    };
    for (const type of ["freeze", "resume"]) document.addEventListener(type, freeze, { signal: device.life });
    // Only Chromium has "freeze" and "resume". The following events report entering and leaving the back/forward cache.
    for (const type of ["pagehide", "pageshow"]) addEventListener(type, freeze, { signal: device.life });
  }

  /** Ends the jobs that must not go on, and starts others. */
  #advance(): void {
    const { waiting, user } = this.#device;
    const socket = this.#socket;
    if (waiting.length > 0 && !this.#isListening) {
      this.#isListening = true;
      socket.listen(() => this.#advance()); // This connects, which a client without uploads may never need.
    }
    // The node does not report "online" when it reaches a different cluster, or a cluster whose state has gone back in time.
    const isReady = !this.#isFrozen && socket.connection.principal === user && ["online", "unavailable"].includes(this.#store.status.state);
    if (!isReady) this.#failures.clear();
    for (const job of this.#jobs.values()) {
      const isWanted = waiting.some(({ version }) => version === job.version) && job.login === socket.login && !socket.audience.isHidden;
      // A transfer outlasts a lost socket, which the transfer itself may have caused on a slow link.
      if (!isWanted || this.#isFrozen || (!isReady && !job.isSending)) job.life.abort();
    }
    if (!isReady) return;
    const oldest = new Map<string, Upload>();
    for (const upload of waiting) if (!oldest.has(upload.file) && !this.#jobs.has(upload.file)) oldest.set(upload.file, upload);
    // Uploads that keep failing go last, so that they do not hold up the others.
    const next = [...oldest.values()].sort((a, b) => (this.#failures.get(a.file) ?? 0) - (this.#failures.get(b.file) ?? 0));
    for (const upload of next.slice(0, filesAtOnce - this.#jobs.size)) void this.#run(upload);
  }

  async #run(upload: Upload): Promise<void> {
    const { file, version } = upload;
    const job: Job = { version, login: this.#socket.login, life: new AbortController(), isSending: false };
    const { signal } = job.life;
    this.#jobs.set(file, job);
    try {
      await withLock(this.#device.lockOf(file), () => this.#settle(upload, job), signal);
      if (this.#failures.delete(file)) this.#device.waits = undefined;
      await this.#device.changed(file);
    } catch (error) {
      job.isSending = false;
      if (!signal.aborted) {
        const failures = this.#failures.get(file) ?? 0;
        this.#failures.set(file, failures + 1);
        this.#device.waits = `The upload of ${file} has failed, and will be repeated. ${(error as Error).message}`;
        await this.#device.refresh();
        await sleep(pauseAfter(failures, error), signal);
      }
    }
    this.#jobs.delete(file);
    this.#advance();
  }

  /** Makes one attempt, unless another tab has settled the upload. It throws if the upload still waits. */
  async #settle(listed: Upload, job: Job): Promise<void> {
    const { database } = this.#device;
    const { signal } = job.life;
    const { upload, blob } = (await database.reread(listed)) ?? {};
    if (!upload || !blob || upload.problem) return;
    // A rule may depend on changes that were made before the upload. Changes that cannot be pushed delay it only for a while.
    await this.#store.drain?.({ signal, timeout: defaultTimeout }).catch(() => undefined);
    job.isSending = true;
    try {
      const tag = await this.#send(upload, blob, signal);
      // The file is on the silos, so a copy that does not fit is not a failure.
      await this.#device.keep(upload.file, { blob, version: upload.version, tag });
      await database.finish(upload);
    } catch (error) {
      if (!(error instanceof MartinelliError) || !isRefusal(error)) throw error;
      const { code: name, message: detail, fate, status, reason } = error;
      await database.update(upload, { problem: { name, detail, fate, status, reason } satisfies Problem });
    }
  }

  /** Returns the new file's tag, unless the answer to the attempt that has stored it was lost. */
  async #send(upload: Upload, content: Blob, signal: AbortSignal): Promise<string | undefined> {
    await checkReadable(content);
    let present = await this.#look(upload, signal);
    const replaces = upload.replaces ?? present?.tag ?? "none";
    if (!upload.replaces && !(await this.#device.database.update(upload, { replaces }))) throw new Error("It was cancelled");
    if (!present || present.tag === replaces) {
      if (content.size >= maxDiscardedBytes) await this.#check(upload, content, signal);
      // The silos abort an upload that is slower than 1 KiB per second. This ends one whose connection has fallen silent.
      const limited = AbortSignal.any([signal, AbortSignal.timeout(2 * defaultTimeout + content.size)]);
      const what = { method: "PUT", content, if: replaces, signal: limited, user: this.#device.user, once: true } as const;
      try {
        return (await request(this.#client, upload, what, (response) => storedInfo(response, content))).tag;
      } catch (error) {
        if ((error as MartinelliError).code !== "FileChanged") throw error;
      }
      present = await this.#look(upload, signal);
    }
    // Another file of the same size counts as a later upload, which has replaced this one.
    if (present?.size !== content.size) throw changedMeanwhile();
    return undefined;
  }

  /**
   * Fails if the silos would refuse an upload. They close the connection when they refuse a large one, and browsers or proxies may report
   * only that, so it would be sent again forever. A silo of release 0.4 asks only the rules, and the condition keeps it from storing.
   */
  async #check(upload: Upload, { size, type }: Blob, signal: AbortSignal): Promise<void> {
    const limited = AbortSignal.any([signal, AbortSignal.timeout(defaultTimeout)]);
    const what = { content: new Blob([], { type }), checkSize: size, if: "never", signal: limited, user: this.#device.user, once: true };
    await request(this.#client, upload, { ...what, method: "PUT" }, () => undefined).catch((error: unknown) => {
      if ((error as MartinelliError).code !== "FileChanged") throw error;
    });
  }

  /** Returns the tag and the size of the key's file, or undefined if the user may not read it. */
  async #look(upload: Upload, signal: AbortSignal): Promise<{ tag: string; size?: number } | undefined> {
    const limited = AbortSignal.any([signal, AbortSignal.timeout(defaultTimeout)]);
    const what = { method: "HEAD", signal: limited, user: this.#device.user, once: true } as const;
    try {
      return await request(this.#client, upload, what, (response) => {
        const tag = tagOf(response);
        if (!tag) throw new Error("The answer has no ETag. Check the url and the proxy");
        return { tag, size: sizeOf(response) };
      });
    } catch (error) {
      if (!(error instanceof MartinelliError) || !isRefusal(error)) throw error;
      // An answer to HEAD has no body. If the upload is refused for the same reason, its own answer will explain that.
      return error.status === 404 ? { tag: "none" } : undefined;
    }
  }
}
