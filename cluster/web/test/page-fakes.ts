// The parts of a browser that browser-storage.test.ts needs, besides IndexedDB.
import { onAbort } from "../src/retry.js";

type Owner = "page" | "worker";

interface LockRequest {
  name: string;
  owner: Owner;
  isHeld: boolean;
  grant(): void;
  reject(error: DOMException): void;
}

/** Web Locks that are all exclusive. */
export class FakeLocks {
  #requests: LockRequest[] = [];

  request(name: string, options: LockOptions | (() => unknown), act?: () => unknown, owner: Owner = "page"): Promise<unknown> {
    if (typeof options === "function") return this.request(name, {}, options);

    return new Promise((resolve, reject) => {
      const grant = () => {
        const result = Promise.resolve().then(act);
        result.finally(() => this.#remove((one) => one === request)).then(resolve, reject);
      };
      const request: LockRequest = { name, owner, isHeld: false, grant, reject };
      this.#requests.push(request);
      onAbort(options.signal, () => request.isHeld || this.#abort((one) => one === request));
      this.#grant();
    });
  }

  held(): string[] {
    return this.#requests.filter(({ isHeld }) => isHeld).map(({ name }) => name);
  }

  /** Does what WebKit does when a page enters the back/forward cache. */
  releasePage(): void {
    this.#abort(({ owner }) => owner === "page");
  }

  releaseWorker(): void {
    this.#remove(({ owner }) => owner === "worker");
  }

  #abort(isMeant: (request: LockRequest) => boolean): void {
    for (const request of this.#requests.filter(isMeant)) request.reject(new DOMException("The request was aborted", "AbortError"));
    this.#remove(isMeant);
  }

  #remove(isMeant: (request: LockRequest) => boolean): void {
    this.#requests = this.#requests.filter((request) => !isMeant(request));
    this.#grant();
  }

  #grant(): void {
    for (const request of this.#requests) {
      if (this.held().includes(request.name)) continue;
      request.isHeld = true;
      request.grant();
    }
  }
}

/** A BroadcastChannel that delivers within a turn of the event loop. That of Node.js takes real time. */
export class FakeChannel {
  static readonly #open = new Set<FakeChannel>();
  onmessage: ((event: { data: unknown }) => void) | undefined;

  constructor(readonly name: string) {
    FakeChannel.#open.add(this);
  }

  postMessage(message: unknown): void {
    const data = structuredClone(message);
    for (const other of FakeChannel.#open) {
      if (other !== this && other.name === this.name) setImmediate(() => other.onmessage?.({ data }));
    }
  }

  close(): void {
    FakeChannel.#open.delete(this);
    this.onmessage = undefined;
  }
}

/** The part of localStorage that the client uses. */
export class FakeStorage {
  readonly #items = new Map<string, string>();
  readonly getItem = (key: string) => this.#items.get(key) ?? null;
  readonly setItem = (key: string, value: string) => this.#items.set(key, value);
  readonly removeItem = (key: string) => this.#items.delete(key);

  get length(): number {
    return this.#items.size;
  }
}

/** A worker that does nothing. */
export class FakeWorker {
  static readonly started: FakeWorker[] = [];
  onmessage: ((event: { data: unknown }) => void) | undefined;
  readonly postMessage = () => undefined;
  readonly terminate = () => (this.onmessage = undefined);

  constructor() {
    FakeWorker.started.push(this);
  }
}
