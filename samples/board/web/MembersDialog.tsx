// The members and the plan of a board. Changing them calls the grain Board or starts the saga Purchase, so it needs a
// connection.

import { useClient, useConnection, useGrain, useLive } from "@martinelli/client/react";

import { Board, Candidates, Purchase } from "../grain_gen.js";
import type { OpenBoard } from "./board.js";
import { Avatar, Dialog, Prompt, report } from "./parts.js";
import { go, me } from "./session.js";

export function MembersDialog({ board, plan, onClose }: { board: OpenBoard; plan: string; onClose: () => void }) {
  const client = useClient();
  const grain = useGrain(Board(board.id), { idempotencyKey: true });
  const isOffline = useConnection().status !== "online";
  const candidates = useLive(Candidates(board.id));
  const offer = (user: string) => grain.offer(user.toLowerCase(), "editor");

  async function setRole(user: string, role: string) {
    if (user !== me || confirm("Give up your role? Only another owner can give it back.")) await grain.setRole(user, role);
  }

  async function remove(user: string) {
    if (!confirm(user === me ? "Leave this board?" : `Remove ${user} from this board?`)) return;
    await grain.remove(user);
    if (user === me) go();
  }

  async function buy(token: string) {
    const run = client.saga(Purchase(`${board.id}/${crypto.randomUUID()}`));
    await run.start({ board: board.id, token });
    await run.wait();
  }

  return (
    <Dialog label="Members" onClose={onClose}>
      {isOffline && <p>You need a connection to change members or the plan.</p>}
      <ul className="members rows">
        {[...board.roles.keys()].sort().map((user) => (
          <li key={user}>
            <Avatar name={user} />
            <strong>{user}</strong>
            <select
              aria-label={`Role of ${user}`}
              value={board.roles.get(user)}
              disabled={isOffline || !board.isOwner}
              onChange={(event) => void setRole(user, event.target.value).catch(report)}
            >
              <option value="owner">Owner</option>
              <option value="editor">Editor</option>
              <option value="viewer">Viewer</option>
            </select>
            <button disabled={isOffline || !(board.isOwner || user === me)} onClick={() => void remove(user).catch(report)}>
              {user === me ? "Leave" : "Remove"}
            </button>
          </li>
        ))}
        {[...(candidates?.keys() ?? [])].sort().map((user) => (
          <li key={user} className="candidate">
            <Avatar name={user} />
            <strong>{user}</strong>
            <span className="badge">Open offer</span>
            <button disabled={isOffline || !board.isOwner} onClick={() => void grain.withdraw(user).catch(report)}>
              Withdraw
            </button>
          </li>
        ))}
      </ul>
      {board.isOwner && (
        <Prompt name="member" placeholder="Name of a new member" button="Offer" maxLength={40} disabled={isOffline} onEnter={offer} />
      )}
      <h3>Plan</h3>
      <p role="status">
        {plan === "free" &&
          "A free board has up to three members, and open offers count. The team plan lifts that limit, for €49 of play money. The card 4242 pays, and all others are declined."}
        {plan === "paying" && "The payment is under way. It goes on if you close this page."}
        {plan === "paid" && "This board has the team plan. Add as many members as you like."}
      </p>
      {board.isOwner && plan !== "paid" && (
        <Prompt name="token" placeholder="Number of the card" button="Buy" maxLength={4} disabled={isOffline} onEnter={buy} />
      )}
    </Dialog>
  );
}
