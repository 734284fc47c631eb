// MartinelliError, the one error type of requests and subscriptions, and the functions that make and classify it. Besides its code,
// each error has a "fate": whether the request took effect. retry.ts decides by the fate whether to try again.

import type { Json } from "./codec.js";

/**
 * What became of a request that failed.
 *
 * - `"not-run"`: it had no effect. Repeating it is safe.
 * - `"run"`: the application ran it, and returned the error.
 * - `"unknown"`: it may have taken effect.
 */
export type Fate = "not-run" | "run" | "unknown";

/** What a {@link MartinelliError} is made of. */
export type ErrorFields = Pick<
  MartinelliError,
  "code" | "message" | "fate" | "status" | "id" | "field" | "data" | "step" | "reason" | "at" | "retry" | "retryAfter" | "cause"
>;

/** The error of a request or a subscription. */
export class MartinelliError extends Error {
  /** The name of the application's error, such as "shop.ErrSoldOut", or of the framework's, such as "Denied". */
  declare readonly code: string;
  /** Whether the request took effect. It covers all attempts. */
  declare readonly fate: Fate;
  /** The HTTP status, if a server has answered. */
  declare readonly status?: number | undefined;
  /** The transaction whose fate is unknown. Pass it to `client.outcome`. */
  declare readonly id?: string | undefined;
  /** The field of the request that was refused. */
  declare readonly field?: string | undefined;
  /** The fields of the application's error. The generated error's `from` decodes them. */
  declare readonly data?: Json | undefined;
  /** The step at which a saga failed. */
  declare readonly step?: string | undefined;
  /**
   * The application's own sentence, to show to the user: that of the rule that refused the request, or of what made a saga fail.
   * If no rule has given one, it begins with "no rule allows". That text is for developers, so {@link messageOf} replaces it.
   */
  declare readonly reason?: string | undefined;
  /** The position of an event that cannot be read. Subscribe after `BigInt(at)` to skip it. */
  declare readonly at?: string | undefined;
  /** Whether another attempt is safe, and may succeed. */
  declare readonly retry?: boolean | undefined;
  /** The seconds to wait before that attempt. */
  declare readonly retryAfter?: number | undefined;

  constructor(fields: ErrorFields) {
    super(fields.message);
    Object.assign(this, fields, { name: "MartinelliError" });
  }
}

/**
 * Returns an English sentence to show to the user for anything that was thrown. It prefers the application's `reason` to the message.
 * If no rule has given a reason for a denial, the server's text is for developers, so it returns "You do not have permission."
 */
export function messageOf(error: unknown): string {
  if (!(error instanceof MartinelliError)) return error instanceof Error ? error.message : String(error);
  if (error.code === "Timeout" && error.fate === "not-run") return "The server is not available, so nothing has changed. Try again later.";

  const isPlainDenial = error.reason ? error.reason.startsWith("no rule allows") : error.code === "Denied";
  return isPlainDenial ? "You do not have permission." : (error.reason ?? error.message);
}

/** An error as a silo sends it. */
export type Problem = Omit<ErrorFields, "code" | "message"> & { name: string; detail: string };

export function fromProblem({ name, detail, ...rest }: Problem): MartinelliError {
  return new MartinelliError({ ...rest, code: name, message: detail });
}

/** Reports a connection that failed before the request was sent, or after. */
export function disconnected(fate: "not-run" | "unknown", cause?: unknown): MartinelliError {
  const message = fate === "unknown" ? "The connection to the server was lost" : "The server cannot be reached";
  return new MartinelliError({ code: "Disconnected", message, fate, retry: fate === "not-run", cause });
}

export function badResponse(fate: Fate, cause: unknown): MartinelliError {
  const message = `The server's answer cannot be read. Check the url, and generate the types again: ${String(cause)}`;
  return new MartinelliError({ code: "BadResponse", message, fate, cause });
}

/** Returns a MartinelliError as it is, and wraps any other exception as a "BadResponse". Those come from codecs. */
export function typed(error: unknown): MartinelliError {
  return error instanceof MartinelliError ? error : badResponse("run", error);
}

/** Reports whether a request that is safe to repeat may succeed after this error. */
export function isTransient(error: MartinelliError): boolean {
  const isDefect = error.status === 500 || error.code === "BadResponse";
  return error.retry === true || (error.fate === "unknown" && !isDefect);
}

/** Calls a listener of the application. Its exception is reported as uncaught, and does not stop other listeners. */
export function notify(call: () => void): void {
  try {
    call();
  } catch (error) {
    queueMicrotask(() => {
      throw error;
    });
  }
}
