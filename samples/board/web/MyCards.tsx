import { useLive, useLiveResult } from "@martinelli/client/react";

import { Due, type Membership, OpenCards, type Task } from "../grain_gen.js";
import { DueDate } from "./parts.js";
import { me } from "./session.js";

export function MyCards({ boards }: { boards: ReadonlyMap<string, Membership> }) {
  const tasks = useLive(OpenCards.group(me));
  return (
    <>
      <header>
        <h2>My open cards</h2>
      </header>
      {tasks?.length === 0 && (
        <p className="empty">
          {boards.size === 0 ? "Begin with a new board, or ask an owner to offer you a membership." : "No open card is assigned to you."}
        </p>
      )}
      <ul className="tasks">
        {tasks
          ?.toSorted((a, b) => a.title.localeCompare(b.title))
          .map((task) => (
            <Row key={`${task.board}/${task.card}`} task={task} boardName={boards.get(task.board)?.name} />
          ))}
      </ul>
    </>
  );
}

function Row({ task: { board, card, title }, boardName }: { task: Task; boardName: string | undefined }) {
  const due = useLiveResult(Due(board)).value?.get(card);
  return (
    <li>
      <a className="card" href={`#${board}/${card}`}>
        <strong>{title}</strong>
        <span className="facts">
          <span className="badge">{boardName}</span>
          {due !== undefined && <DueDate due={due} />}
        </span>
      </a>
    </li>
  );
}
