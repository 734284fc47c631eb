// What makes the page work offline. Sync holds the variables of each of the user's boards in the browser, and shares them
// with friends: other members whose browsers connect directly. Problems shows the changes that the silos have refused, and
// offers a way on if the server's data has gone back in time or is that of another cluster.

import { share, unshare } from "@martinelli/client/friends";
import { type OfflineStatus, type OfflineStore, type Refusal, Refusals } from "@martinelli/client/offline";
import { useLive, useLiveResult, useOffline, useOfflineStatus } from "@martinelli/client/react";
import { useEffect, useState } from "react";

import { Boards, Candidates, Comments, Descriptions, Inbox, Offers, OpenCards, Plans, Roles, Titles } from "../grain_gen.js";
import { partsOf } from "./board.js";
import { Cross, explain, report, Reported } from "./parts.js";
import { me } from "./session.js";

function describe({ state, pending, unsaved }: OfflineStatus): string {
  if (state === "unavailable" || state === "closed") return "This browser stores nothing";
  if (state === "loading" || state === "connecting") return "Connecting…";
  if (unsaved > 0 || (state === "online" && pending > 0)) return "Saving…";
  if (state === "online") return "All saved";
  return pending === 0 ? "Offline" : `Offline, ${pending} ${pending === 1 ? "change waits" : "changes wait"}`;
}

export function OfflineBadge() {
  return useOfflineStatus().state === "offline" && <span className="badge warning">Working offline</span>;
}

/** Sharing needs a silo once. So it begins now, and not when friends meet. */
async function keep(store: OfflineStore, board: string) {
  await store.hold(Roles(board), Candidates(board), Plans(board), ...partsOf(board));
  await share(store, ...partsOf(board));
}

async function drop(store: OfflineStore, board: string) {
  await unshare(store, ...partsOf(board));
  await store.release(Roles(board), Candidates(board), Plans(board), ...partsOf(board));
}

/** Keeps all boards of the user in the browser, and shows what is saved. */
export function Sync() {
  const store = useOffline();
  const status = useOfflineStatus();
  const boards = useLive(Boards(me));
  const [last, setLast] = useState<{ boards: typeof boards; problem: string }>();
  const [tries, setTries] = useState(0);
  const outcome = last?.boards === boards ? last : undefined;
  const isOnline = status.state === "online";
  useEffect(() => {
    if (!boards || !isOnline) return;
    let isCurrent = true;
    const each = [...boards].map(([id, { left }]) => (left ? drop(store, id) : keep(store, id)));
    void Promise.all([store.hold(Boards(me), Inbox(me), Offers(me), OpenCards.group(me)), ...each])
      .then(() => "", explain)
      .then((problem) => isCurrent && setLast({ boards, problem }));
    return () => {
      isCurrent = false;
    };
  }, [store, boards, isOnline, tries]);
  return (
    <div>
      <p id="sync" className={status.state}>
        {describe(status)}
      </p>
      {outcome?.problem === "" && <small id="held">Your boards work offline</small>}
      {outcome?.problem && isOnline && (
        <>
          <small role="alert">Some boards may not work offline. {outcome.problem}</small>
          <button onClick={() => setTries(tries + 1)}>Try again</button>
        </>
      )}
      {status.waits && (
        <details>
          <summary>Something is held up</summary>
          <small>{explain(status.waits)}</small>
        </details>
      )}
    </div>
  );
}

/** Returns what the user has typed in a refused change, so that it can be copied. */
function typedIn(refusal: Refusal): string {
  const titles = refusal.wrote(Titles(refusal.key))?.values() ?? [];
  const comments = refusal.wrote(Comments(refusal.key))?.map(({ text }) => text) ?? [];
  return refusal.wrote(Descriptions(refusal.key)) ?? [...titles, ...comments].map((line) => `\n${line}\n`).join("");
}

export function Problems() {
  const store = useOffline();
  const { state, error } = useOfflineStatus();
  const refusals = useLiveResult(Refusals).value ?? [];
  const recover = () => (error?.code === "WentBack" ? store.handBack() : store.startOver());
  return (
    <div className="problems">
      <Reported />
      {state === "unavailable" && (
        <div className="problem" role="alert">
          Cards cannot be added or deleted in this browser. {explain(error)}
        </div>
      )}
      {(error?.code === "WentBack" || error?.code === "OtherCluster") && (
        <div className="problem" role="alert">
          <span>The server has other data than at your last visit.</span>
          <button onClick={() => void recover().catch(report)}>Go on</button>
        </div>
      )}
      {refusals[0] && (
        <div className="problem" role="alert">
          <div>
            <strong>Some changes were taken back.</strong>
            <p>{explain(refusals[0].error)}</p>
            <blockquote>{refusals.map(typedIn).join("").trim()}</blockquote>
          </div>
          <button onClick={() => void store.redo(...refusals).catch(report)}>Try again</button>
          <Cross label="Dismiss" onClick={() => void store.dismiss(...refusals).catch(report)} />
        </div>
      )}
    </div>
  );
}
