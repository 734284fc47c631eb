import { useClient, useConnection, useLive, useVariable } from "@martinelli/client/react";
import { useState } from "react";

import { Board, Boards, Inbox, Offers, OpenCards } from "../grain_gen.js";
import { AccountDialog } from "./AccountDialog.js";
import { FriendsDialog } from "./FriendsDialog.js";
import { Avatar, Cross, formatTime, Prompt, report } from "./parts.js";
import { go, me, useRoute } from "./session.js";
import { Sync } from "./Sync.js";

export function Sidebar() {
  const client = useClient();
  const { board } = useRoute();
  const boards = [...(useLive(Boards(me)) ?? [])].filter(([, { left }]) => !left).sort(([, a], [, b]) => a.name.localeCompare(b.name));
  const tasks = useLive(OpenCards.group(me));
  const isOffline = useConnection().status !== "online";
  const [showsAccount, setShowsAccount] = useState(false);

  async function found(name: string) {
    const id = crypto.randomUUID();
    await client.grain(Board(id), { idempotencyKey: true }).found(name);
    go(id);
  }

  return (
    <aside>
      <h1>Martinelli board</h1>
      <a id="mine" href="#" aria-current={!board}>
        My open cards <small>{tasks?.length}</small>
      </a>
      <h3>Boards</h3>
      <nav aria-label="Boards">
        {boards.map(([id, { name }]) => (
          <a key={id} href={`#${id}`} title={name} aria-current={id === board}>
            {name}
          </a>
        ))}
      </nav>
      <Prompt name="board" placeholder="New board" button="Add" disabled={isOffline} onEnter={found} />
      <OpenOffers isOffline={isOffline} />
      <Reminders />
      <footer>
        <Sync />
        <FriendsDialog />
        <button id="account" aria-label={`Account of ${me}`} onClick={() => setShowsAccount(true)}>
          <Avatar name={me} /> {me}
        </button>
      </footer>
      {showsAccount && <AccountDialog onClose={() => setShowsAccount(false)} />}
    </aside>
  );
}

function OpenOffers({ isOffline }: { isOffline: boolean }) {
  const client = useClient();
  const offers = [...(useLive(Offers(me)) ?? [])];
  const grainOf = (id: string) => client.grain(Board(id), { idempotencyKey: true });

  async function accept(id: string) {
    await grainOf(id).accept();
    go(id);
  }

  return (
    <section className="offers" aria-live="polite">
      {offers.length > 0 && <h3>Offers</h3>}
      {offers.map(([id, name]) => (
        <fieldset key={id} disabled={isOffline}>
          <legend>
            Join <strong>{name}</strong>?
          </legend>
          <button onClick={() => void accept(id).catch(report)}>Accept</button>
          <button onClick={() => void grainOf(id).withdraw(me).catch(report)}>Decline</button>
        </fieldset>
      ))}
    </section>
  );
}

function Reminders() {
  const [notices = [], { remove }] = useVariable(Inbox(me));
  return (
    <section className="inbox" aria-live="polite">
      {notices.length > 0 && <h3>Reminders</h3>}
      {notices
        .toSorted((a, b) => Number(b.due - a.due))
        .map((notice) => (
          <div key={[notice.card, notice.due, notice.title].join()}>
            <a href={`#${notice.board}/${notice.card}`}>
              <strong>{notice.title}</strong>
              <small>Due {formatTime(notice.due)}</small>
            </a>
            <Cross label="Dismiss" onClick={() => void remove(notice).catch(report)} />
          </div>
        ))}
    </section>
  );
}
