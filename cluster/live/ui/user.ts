// Calls as a chosen user. They need the login of martinelli dev, and go through the application's own API, so its rules apply.

import { Failure, type Json, send } from "./api";
import { url } from "./router";

export const isUnderDev = location.pathname.startsWith("/_dev/live/");

export interface User {
  name: string;
  email: string;
  /** Role names, separated by commas or spaces. */
  roles: string;
}

export interface Answer {
  result?: Json;
  /** The iterator has more elements than the result. */
  isCut?: boolean;
}

/** The fields of application/problem+json that the page shows. */
interface Problem {
  name?: string;
  detail?: string;
  reason?: string;
  fate?: string;
  status?: number;
}

const maxElements = 100;
const timeout = 30_000;

function failureOfProblem({ name, detail, reason, fate, status }: Problem): Failure {
  const doubt = fate === "unknown" && "it may have taken effect, so check before you repeat it";
  return new Failure([name, detail, reason && !detail?.includes(reason) && reason, doubt].filter(Boolean).join(": "), status);
}

async function tokenOf({ name, email, roles }: User): Promise<string> {
  const query = new URLSearchParams([["name", name], ["email", email], ...(roles.match(/[^\s,]+/g) ?? []).map((role) => ["role", role])]);
  return (await send(`/_dev/token?${query}`)).text();
}

/** Returns the user's principal, or undefined if the application has no /login/user. */
export async function principalOf(user: User): Promise<string | undefined> {
  try {
    const response = await send("/login/user", { headers: { Authorization: `Bearer ${await tokenOf(user)}` } });
    return ((await response.json()) as { principal?: string }).principal;
  } catch {
    return undefined;
  }
}

/** Calls a method. Without one, it starts a saga. */
export async function callAs(user: User, kind: string, key: string, method: string | undefined, body: Json): Promise<Answer> {
  const [collection, name, ...rest] = method ? ["grains", kind, "-", method] : ["sagas", kind.replace(/^saga:/, ""), "-"];
  const response = await fetch(url(`/api/${[collection, name, ...rest].map(encodeURIComponent).join("/")}`, { key }), {
    method: "POST",
    headers: { Authorization: `Bearer ${await tokenOf(user)}`, "Content-Type": "application/json" },
    body: JSON.stringify(body),
    signal: AbortSignal.timeout(timeout),
  });
  const type = response.headers.get("Content-Type") ?? "";
  if (type.startsWith("text/event-stream") && response.body) return elementsOf(response.body);
  const text = await response.text();
  if (type.startsWith("application/problem+json")) throw failureOfProblem(JSON.parse(text) as Problem);
  if (!response.ok) throw new Failure(text.trim() || `The status is ${response.status}.`, response.status);
  return text ? { result: JSON.parse(text) as Json } : {};
}

/** Reads the server-sent events of an iterator. */
async function elementsOf(body: ReadableStream<BufferSource>): Promise<Answer> {
  const reader = body.pipeThrough(new TextDecoderStream()).getReader();
  const result: Json[] = [];
  let rest = "";
  try {
    for (let chunk = await reader.read(); !chunk.done; chunk = await reader.read()) {
      const events = (rest + chunk.value).split("\n\n");
      rest = events.pop() ?? "";
      for (const event of events) {
        const name = /^event: ?(\w+)/m.exec(event)?.[1];
        const data = JSON.parse(/(?:^|\n)data:([^\n]*)/.exec(event)?.[1]?.trim() || "{}") as Problem & { value?: Json };
        if (name === "problem") throw failureOfProblem(data);
        if (name === "end") return { result };
        if (data.value === undefined) continue;
        if (result.length === maxElements) return { result, isCut: true };
        result.push(data.value);
      }
    }
  } catch (error) {
    if (error instanceof Failure) throw error;
  } finally {
    reader.cancel().catch(() => undefined); // It fails if the stream has failed.
  }
  return { result, isCut: true };
}
