// Detects a reference that is different in every render, such as a query with `new Date()`. Each answer renders the component again,
// and that render replaces the subscription. So nothing would ever show, and the client would subscribe without end.
//
// Typing, dragging and scrolling also change a reference in many renders. To tell them apart, a timer causes a render of its own, a
// "probe". A reference that depends only on props and state is the same in it, unless an input happens to arrive at that moment.
// Short probes only justify a warning, because the error takes a page down. For that, the reference must also change after seconds in
// which the hook has no subscription and nothing else renders the component.

import { useEffect, useRef, useState } from "react";

/** Probing begins after this many changes. */
const changesBeforeProbe = 3;
/** Fast answers leave no time for a probe. So once in this many changes, the hook does not subscribe. */
const changesPerPause = 16;
/**
 * The milliseconds without a change before each probe. They differ, so that no periodic input coincides with all.
 * The last one shows that the reference still changes, and has not come to rest during the longest.
 */
const probeDelays = [20, 40, 80, 500, 1500, 50];
/** After this many failed probes, the hook logs the advice, and does not subscribe until it knows more. */
const shortProbes = 3;

const advice =
  "A hook gets a different query or key in every render, so it never finishes loading. " +
  "Keep values such as new Date(), Date.now() and random keys in state: const [now] = useState(() => new Date())";

interface Churn {
  changes: number;
  failedProbes: number;
}

const calm: Churn = { changes: 0, failedProbes: 0 };

function isPaused({ changes, failedProbes }: Churn): boolean {
  return failedProbes >= shortProbes || (changes > 0 && changes % changesPerPause === 0);
}

/** Counts a change of the reference. `probe` is set if the render is one. */
function afterChange(churn: Churn, probe?: { isOnTime: boolean }): Churn {
  const changes = churn.changes + 1;
  if (probe) return { changes, failedProbes: churn.failedProbes + Number(probe.isOnTime) };
  // No answer arrives during a pause, so an input has caused this change.
  return { changes, failedProbes: isPaused(churn) ? 0 : churn.failedProbes };
}

/** Reports whether the hook must not subscribe in this render. It throws if `id` changes in renders that nothing else has caused. */
export function useChurnCheck(id: string): boolean {
  const [probe, setProbe] = useState({ isOnTime: false });
  const committed = useRef({ id, probe, ...calm });
  const hasWarned = useRef(false);
  let now = committed.current;
  const isProbe = probe !== now.probe;
  if (id !== now.id) now = { id, probe, ...afterChange(now, isProbe ? probe : undefined) };
  else if (isProbe) now = { id, probe, ...calm };

  const delay = probeDelays[now.failedProbes];
  if (delay === undefined) throw new Error(advice);
  useEffect(() => {
    committed.current = now;
    if (now.changes < changesBeforeProbe) return;
    if (now.failedProbes >= shortProbes && !hasWarned.current) {
      hasWarned.current = true;
      console.warn(advice);
    }
    // A late probe proves nothing: the thread was busy, and inputs have queued up meanwhile.
    const deadline = Date.now() + 2 * delay;
    const timer = setTimeout(() => setProbe({ isOnTime: Date.now() < deadline }), delay);
    return () => clearTimeout(timer);
  }, [now, delay]);
  return isPaused(now);
}
