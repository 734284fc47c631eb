// The dead letters of the cluster.

import { useState } from "preact/hooks";
import { post, useConfig, usePoll } from "./api";
import { Dialog, Loaded, Off, Table } from "./parts";
import { href, url, useRoute } from "./router";
import { moment } from "./units";
import { count, every, Pages } from "./background-status";

/** A cluster.DeadLetter. */
interface Letter {
  id: string;
  source: "event" | "call" | "tick";
  kind: string;
  key: string;
  method: string;
  stream?: string;
  position?: number;
  given_up: string;
  tries: number;
  error: string;
  retrying: boolean;
}

const sources = { event: "event", call: "durable call", tick: "reminder" };

const actions = {
  retry: { title: "Retry", text: "is called once more. If it fails again, the letter stays, with the new error." },
  drop: { title: "Drop", text: "will never get this delivery. You cannot undo this." },
};

export function Letters() {
  const { changes } = useConfig();
  const address = url("api/letters", { after: useRoute().query.after });
  const page = usePoll<{ letters: Letter[]; total: number; next?: string }>(changes ? address : undefined, every);
  const [order, setOrder] = useState<{ action: keyof typeof actions; letter: Letter }>();
  if (!changes) return <Off setting="Changes">Dead letters are events, durable calls and reminders whose retries have all failed.</Off>;
  return (
    <>
      <div class="bar">
        <h1>Dead letters</h1>
      </div>
      <Loaded from={page}>
        {({ letters, total, next }) => (
          <>
            <Table
              head={["Given up", "Method", "Key", <th class="number">Attempts</th>, "Last error", ""]}
              empty="There are no dead letters. An event, a durable call or a reminder becomes one when all its retries have failed."
            >
              {letters.map((letter) => (
                <tr key={letter.id}>
                  <td title={`id ${letter.id}`}>{moment(letter.given_up)}</td>
                  <td>
                    {`${letter.kind}.${letter.method}`}
                    <br />
                    <small>{letter.stream ? `event ${letter.position ?? 0} of ${letter.stream}` : sources[letter.source]}</small>
                  </td>
                  <td class="cut" title={letter.key}>
                    <a href={href(["data", letter.kind], { key: letter.key })}>{letter.key}</a>
                  </td>
                  <td class="number">{letter.tries}</td>
                  <td class="prose">{letter.error}</td>
                  <td class="actions">
                    {letter.retrying ? (
                      <span class="badge">retrying</span>
                    ) : (
                      <button class="link" onClick={() => setOrder({ action: "retry", letter })}>
                        Retry
                      </button>
                    )}
                    <button class="link danger" onClick={() => setOrder({ action: "drop", letter })}>
                      Drop
                    </button>
                  </td>
                </tr>
              ))}
            </Table>
            <Pages next={next}>{count(total, "dead letter")}</Pages>
          </>
        )}
      </Loaded>
      {order && (
        <Dialog
          title={`${actions[order.action].title} the dead letter`}
          action={actions[order.action].title}
          isDangerous={order.action === "drop"}
          onSubmit={() => post("api/letters", { action: order.action, id: order.letter.id }).finally(page.reload)}
          onClose={() => setOrder(undefined)}
        >
          <code>{order.letter.method}</code> of <code>{`${order.letter.kind}/${order.letter.key}`}</code> {actions[order.action].text}
        </Dialog>
      )}
    </>
  );
}
