// Retries, timeouts and cancellation of single requests, and the helpers for waiting that the whole package uses. `perform` and
// `iterate` send a request over a Link (HTTP or the socket), which makes one attempt. A request is repeated if the error says that this is
// safe. After an unknown fate (errors.ts) it is repeated only if it is repeatable or has an idempotency key. It is never sent as
// another user, or to another cluster, than it was made for.
//
// A fate is "not-run", "run" (the application has returned the error) or "unknown". `error.retry` says that another attempt
// is safe in any case. `isTransient` also accepts most unknown fates. `Link.session` is the same object while principal
// and cluster stay the same. `Link.login` grows at each `client.reconnect`. A link over HTTP alone has neither.

import type { Json } from "./codec.js";
import { type ErrorFields, isTransient, MartinelliError, typed } from "./errors.js";
import type { Link, Request, Session } from "./protocol.js";

/** Settings of one request. */
export interface CallOptions {
  /** Ends the wait. The error's fate says whether the request may have taken effect. */
  signal?: AbortSignal | undefined;
  /** The milliseconds for all attempts together, or `Infinity`. The default is the client's. */
  timeout?: number | undefined;
  /**
   * Lets the client repeat a call whose answer was lost. A method that is a single transaction then takes effect once.
   * `true` creates a new key for each call. A string of your own also covers a reload or another process.
   */
  idempotencyKey?: string | true | undefined;
}

/** The caller's options for a request, with what the client itself knows about it. */
export interface Policy extends CallOptions {
  /** The request may run twice, so it needs no key. */
  repeatable?: boolean | undefined;
  /** For how many milliseconds an attempt may be repeated under its key. */
  keyLifetime?: number;
  /** The first attempt waits for this promise. That keeps writes in order. */
  turn?: Promise<unknown> | undefined;
  /** Is called when an attempt has ended with an unknown fate. */
  onDoubt?: () => void;
}

export const defaultTimeout = 30_000;

/** The longest timer delay. Timers with a longer delay fire immediately. */
const longestTimer = 2 ** 31 - 1;

/** Half the shortest time for which silos keep an idempotency key. A later attempt, as after a laptop's sleep, might take effect twice. */
const defaultKeyLifetime = 5 * 60_000;

/** The same for publishing an event. After a silo's death only the stream knows the event's key, and only for two minutes. */
export const eventKeyLifetime = 60_000;

/** Returns the retry delay after consecutive failures. It has jitter, so that clients do not all retry at the same time. */
export function backoff(failures: number, error?: MartinelliError): number {
  const pause = Math.min(100 * 2 ** failures, 5000);
  return (error?.retryAfter ?? 0) * 1000 + (pause * (1 + Math.random())) / 2;
}

/** These quotas limit requests in progress or per second, so each query gets its turn. Silos name the quota only in the message. */
const temporaryQuota = /quota \((Rate|Calls|Bytes)\)/;
/** The milliseconds for which refusals must last. The edge node may try again at once, so their number says too little. */
const shortestRefusal = 2000;
/** The milliseconds for which the subscriptions of a lost connection may still count in the quotas. */
const lingerTime = 60_000;

/**
 * Tracks the quota refusals of a subscription since its last value. A short burst of refusals is temporary, but a query may never fit the
 * quota.
 */
export class QuotaRefusals {
  #count = 0;
  #patientUntil = 0;
  #hasPersisted = false;

  /** Notes an error. It returns true once, after at least three refusals that waiting is unlikely to end. */
  persist(error: MartinelliError): boolean {
    if (error.code === "Disconnected") this.#waitFor(lingerTime);
    if (error.code !== "OverQuota" || temporaryQuota.test(error.message) || this.#hasPersisted) return false;
    if (++this.#count === 1) this.#waitFor(shortestRefusal);
    this.#hasPersisted = this.#count >= 3 && Date.now() >= this.#patientUntil;
    return this.#hasPersisted;
  }

  reset(): void {
    this.#count = this.#patientUntil = 0;
    this.#hasPersisted = false;
  }

  #waitFor(time: number): void {
    this.#patientUntil = Math.max(this.#patientUntil, Date.now() + time);
  }
}

/** Calls `act` when the signal aborts, or now if it has aborted already. The returned function removes the listener. */
export function onAbort(signal: AbortSignal | undefined, act: () => void): () => void {
  if (signal?.aborted) act();
  signal?.addEventListener("abort", act);
  return () => signal?.removeEventListener("abort", act);
}

/** Waits until the promise settles or the signal aborts. */
export async function either(promise: Promise<unknown>, signal: AbortSignal): Promise<void> {
  let forget: (() => void) | undefined;
  await new Promise<void>((resolve, reject) => {
    forget = onAbort(signal, resolve);
    promise.then(() => resolve(), reject);
  }).finally(forget);
}

/** Waits for some milliseconds, or until the signal aborts. */
export async function sleep(time: number, signal: AbortSignal): Promise<void> {
  let timer: ReturnType<typeof setTimeout> | undefined;
  await either(new Promise((resolve) => (timer = setTimeout(resolve, Math.min(time, longestTimer)))), signal);
  clearTimeout(timer);
}

/**
 * Returns a random idempotency key. crypto.randomUUID is missing on pages that are served without TLS. Dots separate the numbers, because
 * silos treat numbers with hyphens as the key of an older client.
 */
function newKey(): string {
  return crypto.getRandomValues(new Uint32Array(4)).join(".");
}

export function sessionChanged(): MartinelliError {
  const message = "The client has connected as another user or to another cluster. Make a new request";
  return new MartinelliError({ code: "SessionChanged", message, fate: "not-run" });
}

/** The fate of one attempt alone. With `retry`, a silo's "unknown" is about earlier requests under the same idempotency key. */
function fateOfAttempt({ fate, retry }: ErrorFields): ErrorFields["fate"] {
  return retry && fate === "unknown" ? "not-run" : fate;
}

/** Reports whether a request failed before a silo could look up its idempotency key. */
function isKeyUnchecked({ code, fate, status }: ErrorFields): boolean {
  return fate === "unknown" || !status || code === "BadStatus" || code === "Unauthenticated";
}

/** Decides whether one request is tried again, and keeps its fate over all attempts. */
class Attempts {
  readonly #link: Link;
  readonly #policy: Policy;
  readonly #abort = new AbortController();
  readonly #forget: () => void;
  readonly #timer: ReturnType<typeof setTimeout> | undefined;
  readonly signal = this.#abort.signal;
  readonly #login: number | undefined;
  #session: Session | undefined;
  #failures = 0;
  #began = 0;
  #last: MartinelliError | undefined;
  /** The attempts that may have taken effect: when the first one began, and the transaction's id if they all name the same one. */
  #doubt: { began: number; id: string | undefined } | undefined;

  constructor(link: Link, policy: Policy) {
    this.#link = link;
    this.#policy = policy;
    this.#session = link.session;
    this.#login = link.login;
    const abort = () => this.#abort.abort();
    this.#forget = onAbort(policy.signal, abort);
    const timeout = policy.timeout ?? defaultTimeout;
    if (timeout <= longestTimer) this.#timer = setTimeout(abort, timeout);
  }

  /** Waits until an attempt may be sent. It throws if none may. */
  async begin(): Promise<void> {
    if (this.#policy.turn) await either(this.#policy.turn, this.signal);
    await this.#link.ready?.(this.signal);
    this.#began = Date.now();
    const { repeatable, keyLifetime = defaultKeyLifetime } = this.#policy;
    // The silos may have forgotten the key of the first doubtful attempt by now, so another attempt could take effect twice.
    const mayBeForgotten = !repeatable && this.#doubt && this.#began - this.#doubt.began > keyLifetime;
    if (mayBeForgotten) this.#abort.abort();
    if (this.signal.aborted) throw this.#last ?? this.#aborted();
    // A request that was made without a session takes that of the next connection, unless somebody has signed in since.
    if (this.#login === this.#link.login) this.#session ??= this.#link.session;
    if (this.#session !== this.#link.session) throw sessionChanged();
  }

  /** Waits after a failed attempt. It throws if that was the last. */
  async failed(thrown: unknown, hasResults = false): Promise<void> {
    const error = typed(thrown);
    this.#last = error;
    // Without a key, an unknown fate is always about this attempt. A saga's run may have started before the wait for it failed.
    if ((this.#policy.idempotencyKey ? fateOfAttempt(error) : error.fate) === "unknown" || hasResults) {
      this.#doubt ??= { began: this.#began, id: error.id };
      // The attempts name different transactions. The outcome of one says nothing about the others, so the error gets no id.
      if (this.#doubt.id !== error.id) this.#doubt.id = undefined;
      this.#policy.onDoubt?.();
    }
    const isSafe = this.#policy.repeatable || this.#policy.idempotencyKey;
    const again = !hasResults && (isSafe ? isTransient(error) : error.retry);
    if (again) await sleep(backoff(this.#failures++, error), this.signal);
    if (again && !this.signal.aborted) return;

    // Report a timeout or a cancellation as such, unless the application has answered.
    const final: ErrorFields = this.signal.aborted && error.fate !== "run" ? this.#aborted() : error;
    // An earlier attempt may have taken effect, even if the last one did not run.
    const mayHaveRun = this.#doubt !== undefined || (typeof this.#policy.idempotencyKey === "string" && isKeyUnchecked(final));
    const fate = mayHaveRun && final.fate !== "run" ? "unknown" : fateOfAttempt(final);
    const retry = final.retry && !this.#doubt;
    throw new MartinelliError({ ...final, message: final.message, fate, retry, id: (this.#doubt ?? error).id });
  }

  end(): void {
    clearTimeout(this.#timer);
    this.#forget();
    this.#abort.abort();
  }

  #aborted(): MartinelliError {
    const [code, message] = this.#policy.signal?.aborted
      ? ["Cancelled", "The request was cancelled"]
      : ["Timeout", "The request did not succeed in time. Check its fate before you repeat it"];
    return new MartinelliError({ code, message, fate: "not-run", cause: this.#last });
  }
}

/** Sends a request, and repeats it while that is safe. It sets the request's idempotency key. */
export async function perform(link: Link, request: Request, policy: Policy): Promise<Json> {
  if (policy.idempotencyKey === "") {
    throw new MartinelliError({ code: "NotSent", message: "The idempotencyKey is empty. Pass a text or true", fate: "not-run" });
  }
  request.once = policy.idempotencyKey === true ? newKey() : policy.idempotencyKey;
  const attempts = new Attempts(link, policy);
  try {
    for (;;) {
      try {
        await attempts.begin();
        return await link.send(request, attempts.signal);
      } catch (error) {
        await attempts.failed(error);
      }
    }
  } finally {
    attempts.end();
  }
}

/** Runs an iterator. It is not repeated after its first result, because results would come twice. */
export async function* iterate<T>(link: Link, request: Request, policy: Policy, decode: (json: Json) => T): AsyncGenerator<T> {
  const attempts = new Attempts(link, { ...policy, idempotencyKey: undefined, timeout: policy.timeout ?? Infinity });
  let hasResults = false;
  try {
    for (;;) {
      try {
        await attempts.begin();
        for await (const result of link.iterate(request, attempts.signal)) {
          hasResults = true;
          yield decode(result);
        }
        return;
      } catch (error) {
        await attempts.failed(error, hasResults);
      }
    }
  } finally {
    attempts.end();
  }
}
