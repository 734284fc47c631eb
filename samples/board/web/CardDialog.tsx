// The dialog of one card. Its description is a text variable that several people edit at once: useSharedText and sharedText
// bind it to CodeMirror, and a presence shows the carets of the others.

import { standardKeymap } from "@codemirror/commands";
import { EditorState } from "@codemirror/state";
import { EditorView, keymap, placeholder } from "@codemirror/view";
import { sharedCarets, sharedText } from "@martinelli/client/codemirror";
import type { SharedText } from "@martinelli/client/editing";
import { useSharedText } from "@martinelli/client/editing/react";
import { enter } from "@martinelli/client/presence";
import { useClient } from "@martinelli/client/react";
import { useEffect, useRef } from "react";

import { Carets, Descriptions } from "../grain_gen.js";
import type { OpenBoard } from "./board.js";
import { CardFiles } from "./CardFiles.js";
import { Avatar, Cross, Dialog, Field, formatTime, hueOf, Prompt, report, TitleField } from "./parts.js";
import { go, me } from "./session.js";

interface Props {
  board: OpenBoard;
  card: string;
  column: string;
}

export function CardDialog({ board, card, column }: Props) {
  const path = `${board.id}/${card}`;
  const text = useSharedText(Descriptions(path), { onRefusal: report });
  const title = board.titleOf(card);

  function remove() {
    if (!confirm(`Delete “${title}” for everybody?`)) return;
    board.remove(card, () => text?.set("")).catch(report);
    go(board.id);
  }

  return (
    <Dialog
      label={title}
      onClose={() => go(board.id)}
      heading={<TitleField aria-label="Title" value={title} readOnly={!board.canEdit} onSave={(to) => board.rename(card, to)} />}
    >
      <Properties board={board} card={card} column={column} />
      <h3>Description</h3>
      <Description text={text} path={path} canEdit={board.canEdit} />
      <h3>Attachments</h3>
      <CardFiles board={board} card={card} />
      <h3>Comments</h3>
      <ol className="comments rows">
        {board.commentsOn(card).map(({ id, value }) => (
          <li key={id}>
            <Avatar name={value.author} />
            <div>
              <strong>{value.author}</strong> <small>{formatTime(value.sent)}</small>
              <p>{value.text}</p>
            </div>
            {(value.author === me || board.isOwner) && <Cross label="Delete the comment" onClick={() => board.removeComment(id)} />}
          </li>
        ))}
      </ol>
      {board.canEdit && (
        <>
          <Prompt
            name="comment"
            placeholder="Write a comment"
            button="Send"
            maxLength={2000}
            onEnter={(said) => board.comment(card, said)}
          />
          <footer>
            <button id="done" onClick={() => void board.setDone(card, !board.isDone(card)).catch(report)}>
              {board.isDone(card) ? "Reopen" : "Mark as done"}
            </button>
            <button className="danger" disabled={!text} onClick={remove}>
              Delete the card
            </button>
          </footer>
        </>
      )}
    </Dialog>
  );
}

/** Returns a time as an input of the type datetime-local has it. */
function localTime(seconds: bigint | undefined): string {
  if (seconds === undefined) return "";
  const date = new Date(Number(seconds) * 1000);
  return new Date(date.getTime() - date.getTimezoneOffset() * 60_000).toISOString().slice(0, 16);
}

function Properties({ board, card, column }: Props) {
  return (
    <fieldset disabled={!board.canEdit}>
      <label>
        Column
        <select value={column} onChange={(event) => board.move(card, event.target.value)}>
          {board.columns.map(({ id }) => (
            <option key={id} value={id}>
              {board.titleOf(id)}
            </option>
          ))}
        </select>
      </label>
      <label>
        Assignee
        <select
          name="assignee"
          value={board.assigneeOf(card) ?? ""}
          onChange={(event) => void board.assign(card, event.target.value).catch(report)}
        >
          <option value="">Nobody</option>
          {[...board.roles.keys()].sort().map((user) => (
            <option key={user}>{user}</option>
          ))}
        </select>
      </label>
      <label>
        Due
        <Field
          type="datetime-local"
          min="2000-01-01T00:00"
          max="2099-01-01T00:00"
          value={localTime(board.dueOf(card))}
          onSave={(time) => board.setDue(card, time ? new Date(time) : null)}
        />
      </label>
      <button id="due-now" onClick={() => void board.setDue(card, new Date()).catch(report)}>
        Due now
      </button>
    </fieldset>
  );
}

function Description({ text, path, canEdit }: { text: SharedText | undefined; path: string; canEdit: boolean }) {
  const client = useClient();
  const parent = useRef<HTMLDivElement>(null);
  useEffect(() => {
    if (!text || !parent.current) return;
    const room = enter(client, Carets(path));
    const extensions = [
      sharedText(text),
      sharedCarets(text, room, {}, { hue: (peer) => hueOf(peer.principal) }),
      keymap.of(standardKeymap),
      placeholder(canEdit ? "Everybody can type here at the same time." : "There is no description."),
      EditorState.readOnly.of(!canEdit),
      EditorView.lineWrapping,
      EditorView.contentAttributes.of({ "aria-label": "Description" }),
    ];
    const view = new EditorView({ parent: parent.current, doc: text.value, extensions });
    return () => {
      view.destroy();
      room.leave();
    };
  }, [client, text, path, canEdit]);
  return <div ref={parent} className="description" aria-busy={!text} />;
}
