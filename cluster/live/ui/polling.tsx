// Components and hooks for the views that show the recent activity of all silos.

import { useRef } from "preact/hooks";

/** Returns the latest value that was defined. */
export function useLast<T>(value: T | undefined) {
  const last = useRef(value);
  return (last.current = value ?? last.current);
}

export const Pause = ({ isPaused, onChange }: { isPaused: boolean; onChange: (isPaused: boolean) => void }) => (
  <button id="pause" onClick={() => onChange(!isPaused)}>
    {isPaused ? "Resume" : "Pause"}
  </button>
);

/** A silo whose activity is missing from an answer. */
export interface Gap {
  silo: string;
  reason: string;
}

export function Gaps({ gaps, what, class: style }: { gaps: Gap[]; what: string; class: string }) {
  const reasons = [...new Set(gaps.map((g) => g.reason))];
  const silos = (reason: string) => gaps.flatMap((g) => (g.reason === reason ? g.silo : [])).join(", ");
  return gaps.length > 0 ? (
    <p class={style}>{`${what} ${reasons.map((reason) => `${silos(reason)} (${reason})`).join(" and ")}.`}</p>
  ) : null;
}
