import { useLive, usePresence } from "@martinelli/client/react";
import { useEffect, useState } from "react";

import { Plans, Visits } from "../grain_gen.js";
import { useBoard } from "./board.js";
import { CardDialog } from "./CardDialog.js";
import { Columns } from "./Columns.js";
import { MembersDialog } from "./MembersDialog.js";
import { Avatar } from "./parts.js";
import { SearchBar, useSearch } from "./Search.js";
import { me } from "./session.js";
import { OfflineBadge } from "./Sync.js";

export function BoardPage({ id, name, card }: { id: string; name: string; card: string }) {
  const board = useBoard(id);
  const plan = useLive(Plans(id)) ?? "free";
  const search = useSearch(id);
  const [showsMembers, setShowsMembers] = useState(false);
  const [others, show] = usePresence(Visits(id));
  useEffect(() => show({ card }), [show, card]);
  if (!board) return <p className="empty">Loading… The first visit of a board needs a connection.</p>;

  const namesOf = (peers: typeof others) => [...new Set(peers.map((peer) => peer.principal))].filter((user) => user !== me).sort();
  const column = board.columns.find(({ cards }) => cards.includes(card));
  const found = { ...board, columns: board.columns.map((all) => ({ ...all, cards: all.cards.filter(search.finds) })) };
  return (
    <>
      <header>
        <h2>{name}</h2>
        <span id="plan" className={plan === "paid" ? "badge live" : "badge"}>
          {plan === "paid" ? "Team plan" : "Free plan"}
        </span>
        {!board.canEdit && <span className="badge">Read only</span>}
        <OfflineBadge />
        <span className="visitors">
          {namesOf(others).length > 0 && <small>Here now</small>}
          {namesOf(others).map((user) => (
            <Avatar key={user} name={user} />
          ))}
        </span>
        <button id="members" onClick={() => setShowsMembers(true)}>
          Members · {board.roles.size}
        </button>
      </header>
      <SearchBar board={board} search={search} />
      <Columns board={found} visitorsOf={(open) => namesOf(others.filter(({ value }) => value.card === open))} />
      <footer id="keys">
        <kbd>Arrows</kbd> choose a card. <kbd>Enter</kbd> opens it.{" "}
        {board.canEdit && (
          <>
            <kbd>Shift</kbd> + <kbd>Arrows</kbd> move it.
          </>
        )}
      </footer>
      {column && <CardDialog key={card} board={board} card={card} column={column.id} />}
      {showsMembers && <MembersDialog board={board} plan={plan} onClose={() => setShowsMembers(false)} />}
    </>
  );
}
