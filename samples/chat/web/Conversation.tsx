import { useEvents, useGrain, useVariable } from "@martinelli/client/react";
import { Suspense, use, useMemo, useState } from "react";

import { Likes, Messages, type Past, Room } from "../grain_gen.js";
import { Avatar, explain, Prompt } from "./parts.js";

export function Conversation({ me, room }: { me: string; room: string }) {
  const grain = useGrain(Room(room));
  const history = useMemo(() => grain.history(), [grain]);
  const say = (text: string) => grain.say({ who: me, text, sent: new Date() });
  return (
    <main>
      <h2>{room}</h2>
      <div className="scroll">
        <Suspense>
          <Log me={me} room={room} history={history} />
        </Suspense>
      </div>
      <Prompt name="text" placeholder={`Message #${room}`} button="Send" maxLength={2000} autoFocus onEnter={say} />
    </main>
  );
}

function Log({ me, room, history }: { me: string; room: string; history: Promise<Past> }) {
  const { recent, last } = use(history);
  const messages = useEvents(Messages(room), { after: recent });
  const [likes = [], { add, remove }] = useVariable(Likes(room));
  const [problem, setProblem] = useState("");

  if (last === 0n && messages.length === 0) return <p className="empty">Nobody has spoken here yet. Say hello!</p>;
  return (
    <div role="log">
      {messages.map(({ value: { who, text, sent }, position }) => {
        const fans = likes.filter((like) => like.at === position).map((like) => like.who);
        const isLiked = fans.includes(me);
        const toggle = () => {
          setProblem("");
          (isLiked ? remove : add)({ who: me, at: position }).catch((error: unknown) => setProblem(explain(error)));
        };
        return (
          <article key={position} className={who === me ? "mine" : undefined}>
            <Avatar name={who} />
            <div>
              <small>
                {who} · {sent.toLocaleTimeString([], { timeStyle: "short" })}
              </small>
              <p>{text}</p>
            </div>
            <button aria-label="Like" aria-pressed={isLiked} title={fans.join(", ")} onClick={toggle}>
              ♥ {fans.length > 0 && <b>{fans.length}</b>}
            </button>
          </article>
        );
      })}
      {problem && <p role="alert">{problem}</p>}
    </div>
  );
}
