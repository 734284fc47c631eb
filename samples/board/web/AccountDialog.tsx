import { erase } from "@martinelli/client/offline";
import { useConnection, useGrain, useOffline } from "@martinelli/client/react";

import { Account } from "../grain_gen.js";
import { Dialog, Prompt, report } from "./parts.js";
import { me, switchUser } from "./session.js";

async function leaveBrowser() {
  await erase({ app: "board", user: me });
  switchUser("");
}

export function AccountDialog({ onClose }: { onClose: () => void }) {
  const account = useGrain(Account(me));
  const store = useOffline();
  const isOffline = useConnection().status !== "online";

  async function download() {
    await store.flush();
    const json = JSON.stringify(await account.export(), (_, value: unknown) => (typeof value === "bigint" ? Number(value) : value), 2);
    const href = URL.createObjectURL(new Blob([json], { type: "application/json" }));
    Object.assign(document.createElement("a"), { href, download: `${me}.json` }).click();
    URL.revokeObjectURL(href);
  }

  async function signOut() {
    const { state, pending, unsaved } = store.status;
    const isSaved = state !== "loading" && pending + unsaved === 0;
    if (isSaved || confirm("Some changes may be only in this browser. Sign out, and lose them?")) await leaveBrowser();
  }

  async function eraseAccount(name: string) {
    if (name !== me) throw new Error(`Type “${me}” to erase this account.`);
    await account.erase();
    await leaveBrowser();
  }

  return (
    <Dialog label={`Account of ${me}`} onClose={onClose}>
      <p>Signing out deletes the copies of your boards from this browser.</p>
      <button onClick={() => void signOut().catch(report)}>Sign out</button>
      <h3>Export</h3>
      <p>The file has your boards, offers, cards, comments and reminders.</p>
      <button id="export" disabled={isOffline} onClick={() => void download().catch(report)}>
        Download my data
      </button>
      <h3>Erase</h3>
      <p>This deletes your comments, and the boards that have no other member. It cannot be undone.</p>
      <Prompt name="erase" placeholder="Type your name to confirm" button="Erase my account" disabled={isOffline} onEnter={eraseAccount} />
    </Dialog>
  );
}
