// Helpers that the lists of background work share.

import { Pager } from "./parts";
import { href, type Query, useRoute } from "./router";

export const every = 2000;

export const here = (query: Query) => href(["background"], query);

export const sagaName = (kind: string) => kind.replace(/^saga:/, "");

/** A txn.Status. */
export interface Status {
  id: string;
  version: number;
  phase: "running" | "compensating" | "completed" | "compensated" | "abandoned";
  step?: string;
  round?: number;
  paused?: boolean;
  children?: number;
  tries?: number;
  stuck: boolean;
  reached_pivot?: boolean;
  problem?: string;
  cause?: string;
  uncompensated?: string[];
  started: string;
  ended?: string;
  wakes?: string;
  waits_for?: "repair" | "retry" | "signal" | "children" | "limit" | "time";
}

const waits = {
  repair: "a repair",
  retry: "a retry",
  signal: "a signal",
  children: "its children",
  limit: "its turn at a limit",
  time: "its time",
};

export const waitOf = (s: Status) => s.waits_for && waits[s.waits_for];

export function Phase({ status: s }: { status: Status }) {
  const tones = { running: "active", compensating: "warning", completed: "good", compensated: "note", abandoned: "note" };
  const isStuck = s.stuck && !s.ended;
  return (
    <span class={`badge ${isStuck ? "critical" : tones[s.phase]}`}>{!isStuck ? s.phase : s.paused ? "paused" : `${s.phase}, stuck`}</span>
  );
}

/** A pager that uses the query parameter `after`. */
export function Pages({ next, children }: { next: string | undefined; children?: string }) {
  const { after, ...rest } = useRoute().query;
  return (
    <Pager first={after === undefined ? undefined : here(rest)} next={next && here({ ...rest, after: next })}>
      {children}
    </Pager>
  );
}

export const count = (n: number, noun: string) => `${n.toLocaleString("en")} ${noun}${n === 1 ? "" : "s"}`;
