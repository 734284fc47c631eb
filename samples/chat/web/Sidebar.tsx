import { useConnection, useVariable } from "@martinelli/client/react";

import { Rooms } from "../grain_gen.js";
import { Avatar, Prompt } from "./parts.js";

export function Sidebar({ me, room }: { me: string; room: string }) {
  const [rooms = [], { add }] = useVariable(Rooms);
  const { status } = useConnection();

  async function create(name: string) {
    await add(name);
    location.hash = name;
  }

  return (
    <aside>
      <h1>Martinelli chat</h1>
      <nav aria-label="Rooms">
        {[...new Set(["lobby", ...rooms])].sort().map((name) => (
          <a key={name} href={`#${name}`} aria-current={name === room}>
            {name}
          </a>
        ))}
      </nav>
      <Prompt name="room" placeholder="New room" button="Add" maxLength={40} onEnter={create} />
      <footer>
        <Avatar name={me} />
        <div>
          <strong>{me}</strong>
          <small role="status" className={status}>
            {status}
          </small>
        </div>
      </footer>
    </aside>
  );
}
