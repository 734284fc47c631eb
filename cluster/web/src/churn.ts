// Detects a reference that is different in every render, such as a query with `new Date()`. Each answer renders the component again,
// and that render replaces the subscription. So nothing would ever show, and the client would subscribe without end.
//
// Typing and dragging also change a reference in many renders. To tell them apart, a timer causes a render of its own, a "probe". A
// reference that depends only on props and state is the same in it, unless an input happens to arrive at that moment.

import { useEffect, useRef, useState } from "react";

/** Probing begins after this many changes. */
const changesBeforeProbe = 3;
/** Fast answers leave no time for a probe. So once in this many changes, the hook does not subscribe. */
const changesPerPause = 16;
/** The milliseconds without a change before each probe. They differ, so that no periodic input coincides with all. */
const probeDelays = [20, 40, 60, 80];

const advice =
  "A hook gets a different query or key in every render, so it never finishes loading. " +
  "Keep values such as new Date(), Date.now() and random keys in state: const [now] = useState(() => new Date())";

/** Says whether the hook must not subscribe in this render. It throws if `id` changes in renders that nothing else has caused. */
export function useChurnCheck(id: string): boolean {
  const [probe, setProbe] = useState({ isOnTime: false });
  const committed = useRef({ id, probe, changes: 0, failedProbes: 0 });
  let now = committed.current;
  const isProbe = probe !== now.probe;
  if (id !== now.id) now = { id, probe, changes: now.changes + 1, failedProbes: now.failedProbes + Number(isProbe && probe.isOnTime) };
  else if (isProbe) now = { id, probe, changes: 0, failedProbes: 0 };

  const delay = probeDelays[now.failedProbes];
  if (delay === undefined) throw new Error(advice);
  useEffect(() => {
    committed.current = now;
    if (now.changes < changesBeforeProbe) return;
    // A late probe proves nothing: the thread was busy, and inputs have queued up meanwhile.
    const deadline = Date.now() + 2 * delay;
    const timer = setTimeout(() => setProbe({ isOnTime: Date.now() < deadline }), delay);
    return () => clearTimeout(timer);
  }, [now, delay]);
  return now.changes > 0 && now.changes % changesPerPause === 0;
}
