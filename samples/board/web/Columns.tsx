import type { OpenBoard } from "./board.js";
import { columnAt, itemBelow, useArrows, useDragging } from "./moving.js";
import { Avatar, Cross, DueDate, Prompt, report, tintOf, TitleField } from "./parts.js";

export function Columns({ board, visitorsOf }: { board: OpenBoard; visitorsOf: (card: string) => string[] }) {
  const { drag, begin, onClick } = useDragging(itemBelow, board.move);
  const { drag: columnDrag, begin: beginColumn } = useDragging(columnAt, board.moveColumn);
  const { said, onKeyDown, onGripKey } = useArrows(board);
  return (
    <div className={drag || columnDrag ? "columns dragging" : "columns"}>
      {board.columns.map(({ id, cards }, x) => (
        <div key={id} className="lane" data-column={id}>
          <section
            className={columnDrag?.item === id ? "column lifted" : "column"}
            data-drop={columnDrag?.place === id}
            aria-label={board.titleOf(id)}
          >
            <header>
              {board.canEdit && (
                <button
                  className="grip"
                  title="Move the column: drag it, or press an arrow key"
                  onPointerDown={(event) => beginColumn(id, event)}
                  onKeyDown={(event) => onGripKey(id, x, event)}
                />
              )}
              <TitleField
                aria-label="Title of the column"
                value={board.titleOf(id)}
                readOnly={!board.canEdit}
                onSave={(title) => board.rename(id, title)}
              />
              {board.isEmpty(id) && board.canEdit && board.columns.length > 1 ? (
                <Cross label="Delete the column" onClick={() => void board.remove(id).catch(report)} />
              ) : (
                <small>{cards.length}</small>
              )}
            </header>
            <ol>
              {cards.map((card, y) => (
                <li key={card} data-drop={drag?.place === card}>
                  <a
                    className={drag?.item === card ? "card lifted" : "card"}
                    href={`#${board.id}/${card}`}
                    title={board.titleOf(card)}
                    aria-describedby="keys"
                    data-card={card}
                    draggable={false}
                    onPointerDown={(event) => board.canEdit && begin(card, event)}
                    onClick={onClick}
                    onKeyDown={(event) => onKeyDown(card, x, y, event)}
                  >
                    <Face board={board} card={card} visitors={visitorsOf(card)} />
                  </a>
                </li>
              ))}
              <li aria-hidden data-drop={drag?.place === id} />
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
          <Face board={board} card={drag.item} visitors={[]} />
        </div>
      )}
      {columnDrag && (
        <strong className="card ghost" style={columnDrag.box} aria-hidden>
          {board.titleOf(columnDrag.item)}
        </strong>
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
