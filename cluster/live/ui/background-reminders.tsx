// One group of reminders or durable calls.

import { useState } from "preact/hooks";
import { type Json, post, type Row, useConfig, usePoll } from "./api";
import { Dialog, KeyText, Loaded, Table } from "./parts";
import { href, url, useRoute } from "./router";
import { moment } from "./units";
import { InlineValue } from "./values";
import { count, every, Pages } from "./background-status";

/** A reminder.Group. */
export interface Group {
  kind: string;
  list: string;
  is: "once" | "recurring" | "always active" | "durable call" | "delayed call";
  method: string;
  count: number;
}

/** Returns the kind whose method a group calls. The name of a list of durable calls ends with it, unless it is the group's own. */
export const receiverOf = (group: Group) => group.list.split(" ")[1] || group.kind;

/** How a reminder or a durable call has failed so far. */
interface Attempts {
  failed: number;
  what?: string;
  error?: string;
  next?: string;
  note?: string;
}

type Reminder = Omit<Row, "value"> & {
  value?: {
    name?: string;
    set?: string;
    cron?: string;
    every?: string;
    at?: string;
    in?: string;
    to_kind?: string;
    to_key?: string;
    arguments?: Json;
  };
};

const titles = {
  once: "one-time reminders",
  recurring: "recurring reminders",
  "always active": "grains that are always active",
  "durable call": "durable calls",
  "delayed call": "delayed calls",
};

function scheduleOf({ value: v = {} }: Reminder) {
  const parts = [
    v.name && `"${v.name}"`,
    v.cron && `cron ${v.cron}`,
    v.every && `every ${v.every}`,
    v.at && `at ${moment(v.at)}`,
    v.in && `${v.in} after it was set`,
  ];
  return parts.filter(Boolean).join(", ") || "at once";
}

export function Reminders({ kind, list, group }: { kind: string; list: string; group: Group | undefined }) {
  const { changes } = useConfig();
  const page = usePoll<{ rows: Reminder[]; attempts?: (Attempts | null)[]; next?: string }>(
    url("api/reminders", { kind, list, after: useRoute().query.after }),
    every,
  );
  const [reminderToCancel, setReminderToCancel] = useState<Reminder>();
  const areCalls = page.data?.rows[0]?.is === "durable call";
  return (
    <>
      <div class="bar">
        <h1>{group ? `${kind}.${group.method}` : kind}</h1>
        {group && <span class="badge">{titles[group.is]}</span>}
      </div>
      <Loaded from={page}>
        {({ rows, attempts, next }) => (
          <>
            <Table head={["Grain", "Due", "Set", ...(areCalls ? ["Receiver", "Arguments"] : []), "Attempts", ""]} empty="None are pending.">
              {rows.map((r, i) => (
                <tr key={areCalls ? i : r.key}>
                  <td class="cut" title={r.key}>
                    <a href={href(["data", kind], { key: r.key })}>
                      <KeyText text={r.key} />
                    </a>
                  </td>
                  <td>{r.problem ?? (group?.is === "always active" ? "after each deactivation" : scheduleOf(r))}</td>
                  <td>{moment(r.value?.set)}</td>
                  {areCalls && <td class="prose">{r.value?.to_kind ? `${r.value.to_kind}/${r.value.to_key ?? ""}` : "the same grain"}</td>}
                  {areCalls && (
                    <td class="prose">
                      <code>
                        <InlineValue value={r.value?.arguments ?? null} />
                      </code>
                    </td>
                  )}
                  <td class="prose">
                    <Failure of={attempts?.[i]} />
                  </td>
                  <td class="actions">
                    {changes && r.is === "reminder" && (
                      <button class="link danger" onClick={() => setReminderToCancel(r)}>
                        Cancel
                      </button>
                    )}
                  </td>
                </tr>
              ))}
            </Table>
            <Pages next={next} />
          </>
        )}
      </Loaded>
      {reminderToCancel && (
        <Dialog
          title="Cancel the reminder"
          action="Cancel reminder"
          isDangerous
          onSubmit={() => post("api/cancel-reminder", reminderToCancel).finally(page.reload)}
          onClose={() => setReminderToCancel(undefined)}
        >
          <code>{reminderToCancel.state}</code> will not be called on <code>{`${reminderToCancel.kind}/${reminderToCancel.key}`}</code>,
          unless the application sets the reminder again.
        </Dialog>
      )}
    </>
  );
}

function Failure({ of }: { of: Attempts | null | undefined }) {
  if (!of) return <span class="dim">None has failed.</span>;
  return (
    <>
      {of.failed > 0 ? (
        <span class="badge warning">{count(of.failed, "attempt")} failed</span>
      ) : (
        of.what && <span class="badge warning">{of.what}</span>
      )}{" "}
      {of.next && <small>next at {moment(of.next)}</small>}
      <div>{of.error ?? <small>{of.note}</small>}</div>
    </>
  );
}
