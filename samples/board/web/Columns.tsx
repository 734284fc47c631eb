import type { OpenBoard } from "./board.js";
import { useArrows, useDragging } from "./moving.js";
import { Avatar, Cross, DueDate, Prompt, report, tintOf, TitleField } from "./parts.js";

export function Columns({ board, visitorsOf }: { board: OpenBoard; visitorsOf: (card: string) => string[] }) {
  const { drag, begin, onClick } = useDragging(board);
  const { said, onKeyDown } = useArrows(board);
  return (
    <div className={drag ? "columns dragging" : "columns"}>
      {board.columns.map(({ id, cards }, x) => (
        <div key={id} className="lane" data-column={id}>
          <section className="column" aria-label={board.titleOf(id)}>
            <header>
              <TitleField
                aria-label="Title of the column"
                value={board.titleOf(id)}
                readOnly={!board.canEdit}
                onSave={(title) => board.rename(id, title)}
              />
              {cards.length === 0 && board.canEdit && board.columns.length > 1 ? (
                <Cross label="Delete the column" onClick={() => void board.remove(id).catch(report)} />
              ) : (
                <small>{cards.length}</small>
              )}
            </header>
            <ol>
              {cards.map((card, y) => (
                <li key={card} data-drop={drag?.before === card}>
                  <a
                    className={drag?.card === card ? "card lifted" : "card"}
                    href={`#${board.id}/${card}`}
                    title={board.titleOf(card)}
                    aria-describedby="keys"
                    data-card={card}
                    draggable={false}
                    onPointerDown={(event) => begin(card, event)}
                    onClick={onClick}
                    onKeyDown={(event) => onKeyDown(card, x, y, event)}
                  >
                    <Face board={board} card={card} visitors={visitorsOf(card)} />
                  </a>
                </li>
              ))}
              <li aria-hidden data-drop={drag?.before === id} />
            </ol>
            {board.canEdit && <Prompt name="card" placeholder="Add a card" button="Add" onEnter={(title) => board.addCard(id, title)} />}
          </section>
        </div>
      ))}
      {board.canEdit && (
        <div className="lane new">
          <Prompt name="column" placeholder="Add a column" button="Add" onEnter={board.addColumn} />
        </div>
      )}
      {drag && (
        <div className="card ghost" style={drag.box} aria-hidden>
          <Face board={board} card={drag.card} visitors={[]} />
        </div>
      )}
      <p className="unseen" aria-live="polite">
        {said}
      </p>
    </div>
  );
}

function Face({ board, card, visitors }: { board: OpenBoard; card: string; visitors: string[] }) {
  const [due, assignee, comments] = [board.dueOf(card), board.assigneeOf(card), board.commentsOn(card).length];
  return (
    <>
      <span className="title">{board.titleOf(card)}</span>
      {assignee && <Avatar name={assignee} />}
      <span className="facts">
        {board.isDone(card) ? <span className="badge good">Done</span> : due !== undefined && <DueDate due={due} />}
        {comments > 0 && <span className="badge">{comments === 1 ? "1 comment" : `${comments} comments`}</span>}
      </span>
      <span className="flags">
        {visitors.map((name) => (
          <span key={name} style={tintOf(name)}>
            {name} is here
          </span>
        ))}
      </span>
    </>
  );
}
