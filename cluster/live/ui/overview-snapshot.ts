// The types of state.json. live.Snapshot describes the fields.

/** A class that gives an element its colour. */
export type Tone = "good" | "warning" | "critical" | "note";

export interface Snapshot {
  at: string;
  settled: boolean;
  problems: Problem[];
  total: Load;
  silos: Silo[];
  links: Link[];
  flows: Flow[];
  hot: { kind: string; key?: string; key_hidden?: boolean; calls_per_s: number; silo: string }[];
  diverged: { from: string; to: string; pending: number; differing: number; seconds: number }[];
  region?: { links: { region: string; state: string; problem?: string; lag_s: number; behind: number; ahead: number }[] };
  backup_age_s?: number;
  relocations?: { kind: string; with_ledger: boolean; because: string }[];
}

export interface Problem {
  severity: Tone;
  text: string;
  advice: string;
  silos?: string[];
  area?: string;
  name?: string;
}

export type Load = Record<"grains" | "waiting" | "calls_per_s" | "committed_per_s" | "aborted_per_s" | "retries_per_s", number>;

export interface Silo {
  id: string;
  addr: string;
  self?: boolean;
  voter?: boolean;
  slots: number;
  moving?: number;
  version?: string;
  labels?: Record<string, string>;
  condition: string;
  leads?: boolean;
  leads_ledger?: boolean;
  load?: Load;
}

export interface Link {
  from: number;
  to: number;
  forth: Traffic;
  back: Traffic;
  round_trip_s?: number;
  fault?: "broken" | "one-way";
}

export interface Traffic {
  messages_per_s: number;
  bytes_per_s: number;
}

export interface Flow {
  name: string;
  operator: string;
  runs_on: string[];
  elements_per_s: number;
  lag_s: number;
  state: keyof typeof flowTones;
  where?: string[];
  failure?: string;
}

export const flowTones = { running: "good", lagging: "warning", "cut off": "warning", failed: "critical" } as const;

export function toneOf({ condition }: Silo): Tone {
  if (["no lease", "removed", "no answer", "down"].includes(condition)) return "critical";
  if (["joining", "not joined", "leaving"].includes(condition)) return "warning";
  return condition === "serving" ? "good" : "note";
}

/** Returns the addresses of the silos that critical problems name. */
export const blamedBy = (problems: Problem[]) => new Set(problems.filter((p) => p.severity === "critical").flatMap((p) => p.silos ?? []));

export const traffic = (l: Link) => l.forth.messages_per_s + l.back.messages_per_s;
