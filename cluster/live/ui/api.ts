// The requests of the page. Package cluster/silo/internal/dashboard describes the routes and their JSON.

import { createContext } from "preact";
import { useCallback, useContext, useEffect, useState } from "preact/hooks";

export type Json = null | boolean | number | string | Json[] | { [name: string]: Json };

export interface Config {
  values: boolean;
  requests: boolean;
  changes: boolean;
}

export interface Column {
  path?: string[];
  type: "text" | "integer" | "number" | "boolean" | "time" | "json";
  optional?: boolean;
  hasWords?: boolean;
  example?: Json;
  constants?: { name: string; value: string }[];
}

export interface Form {
  columns: Column[];
  zero: Json;
}

export interface State extends Form {
  name: string;
  is: string;
  version: number;
  isEditable: boolean;
}

export interface Kind {
  name: string;
  is: "grain" | "variable" | "view" | "saga" | "files";
  key?: string;
  lattice?: string;
  hasEntries?: boolean;
  states?: State[];
  methods?: { name: string; isIterator?: boolean; args: Form }[];
  data?: Form;
  signals?: Record<string, Form>;
}

/** A records.Record. */
export interface Row {
  kind: string;
  key: string;
  is?: string;
  state?: string;
  event?: number;
  version?: number;
  tag?: string;
  value?: Json;
  problem?: string;
  encoded?: string;
}

/** The tag of a row that is not stored. */
export const absent = "none";

export const noSettings: Config = { values: false, requests: false, changes: false };
export const Settings = createContext(noSettings);
export const useConfig = () => useContext(Settings);

/** An error with its HTTP status, which is 0 if no answer has arrived. */
export class Failure extends Error {
  constructor(
    message: string,
    readonly status = 0,
  ) {
    super(message);
  }
}

export const failureOf = (error: unknown) =>
  error instanceof Failure ? error : new Failure(error instanceof Error ? error.message : String(error));

/** Staff sign in to this page: see staff.tsx. */
export const isForStaff = document.querySelector('meta[name="martinelli-staff"]') !== null;

let tokenOfStaff: (() => Promise<string>) | undefined;

/** Makes all later requests carry a token. */
export function authenticateWith(token: () => Promise<string>): void {
  tokenOfStaff = token;
}

/** Returns a successful response, and throws a Failure for any other. */
export async function send(address: string, init: RequestInit = {}): Promise<Response> {
  const headers = new Headers(init.headers);
  if (tokenOfStaff) headers.set("Authorization", `Bearer ${await tokenOfStaff()}`);
  const response = await fetch(address, { ...init, headers }).catch(() => {
    const doubt = init.method === "POST" ? " The request may have taken effect, so check before you repeat it." : "";
    throw new Failure(`The silo does not answer.${doubt}`);
  });
  if (!response.ok) throw new Failure((await response.text()).trim() || `The status is ${response.status}.`, response.status);
  return response;
}

/** The address is relative to the page, as in get(url("api/rows", { kind })). */
export async function get<T>(address: string, signal: AbortSignal | null = null): Promise<T> {
  return (await (await send(address, { signal })).json()) as T;
}

export async function post<T = unknown>(address: string, body: unknown): Promise<T> {
  const response = await send(address, { method: "POST", headers: { "Content-Type": "application/json" }, body: JSON.stringify(body) });
  return (await response.json()) as T;
}

/** While the request is loading, both data and error are undefined. After an error, the previous data is kept. */
export interface Polled<T> {
  data: T | undefined;
  error: Failure | undefined;
  reload: () => void;
}

const retryDelay = 2000;

/**
 * Loads an address, unless that is undefined. With every, it loads it again that many milliseconds after each answer, while the tab
 * is visible. For long polling, follow returns the address of the next request; it must be the same function in each render.
 */
export function usePoll<T>(address: string | undefined, every = 0, follow?: (address: string, last: T) => string): Polled<T> {
  const [latest, setLatest] = useState<{ address: string; data?: T | undefined; error?: Failure }>();
  const [round, setRound] = useState(0);
  useEffect(() => {
    if (address === undefined) return;
    const stop = new AbortController();
    const { signal } = stop;
    let timer: number | undefined;
    const load = async (from: string) => {
      let next = address;
      let pause = every;
      try {
        const data = await get<T>(from, signal);
        if (!signal.aborted) setLatest({ address, data });
        next = follow?.(address, data) ?? address;
      } catch (error) {
        if (!signal.aborted)
          setLatest((old) => ({ address, data: old?.address === address ? old.data : undefined, error: failureOf(error) }));
        pause = Math.max(every, retryDelay);
      }
      const whenVisible = () => {
        if (document.hidden) document.addEventListener("visibilitychange", whenVisible, { once: true, signal });
        else void load(next);
      };
      if (every > 0 && !signal.aborted) timer = setTimeout(whenVisible, pause);
    };
    void load(address);
    return () => {
      stop.abort();
      clearTimeout(timer);
    };
  }, [address, every, follow, round]);
  const present = latest?.address === address ? latest : undefined;
  return { data: present?.data, error: present?.error, reload: useCallback(() => setRound((n) => n + 1), []) };
}
