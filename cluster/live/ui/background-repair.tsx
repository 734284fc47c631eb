// The dialogs that give a run new data or a signal.

import type { RefObject } from "preact";
import { useRef, useState } from "preact/hooks";
import type { Form, Json, Kind } from "./api";
import { useFields, valueAt } from "./form";
import { Dialog } from "./parts";
import type { Stored } from "./background-run";

/** Sends the action of the open dialog. */
export type Send = (values: { data?: Json | undefined; signals?: Record<string, Json>; tag?: string }) => Promise<unknown>;

interface Props {
  saga: Kind;
  send: Send;
  onClose: () => void;
}

/** The functions that read the inputs of signals, by name. */
type Readers = RefObject<Map<string, () => Json>>;

const asJson: Form = { columns: [{ type: "json" }], zero: null };

/** Falls back to a JSON form if the run stores its value in an earlier version of the type, which the form does not describe. */
const formFor = (form: Form | undefined, value: Json) => (form?.columns.every((c) => valueAt(value, c.path) !== undefined) ? form : asJson);

const readAll = (readers: Readers, names: string[]) =>
  Object.fromEntries(names.map((name) => [name, readers.current.get(name)?.() ?? null]));

/** The repair dialog keeps the run as it was when the dialog opened. The silo refuses the repair if the run has changed since. */
export function Repair({ saga, send, onClose, ...latest }: Props & { stored: Stored; tag: string }) {
  const [{ stored, tag }] = useState(latest);
  const { fields, read } = useFields(formFor(saga.data, stored.data), stored.data);
  const [chosen, setChosen] = useState<string[]>([]);
  const readers = useRef(new Map<string, () => Json>());
  const sent = new Map(Object.entries(stored.signals ?? {}));
  const submit = () => send({ data: read() === stored.data ? undefined : read(), signals: readAll(readers, chosen), tag });
  return (
    <Dialog title="Repair the run" action="Repair and resume" onSubmit={submit} onClose={onClose}>
      <p class="dim">The run tries its failed step again, with these values.</p>
      {fields}
      {Object.entries(saga.signals ?? {}).map(([name, form]) => (
        <div key={name}>
          <label class="toggle field">
            <input
              type="checkbox"
              onChange={(e) => setChosen(e.currentTarget.checked ? [...chosen, name] : chosen.filter((other) => other !== name))}
            />
            {sent.has(name) ? `Replace the signal ${name}` : `Set the signal ${name}`}
          </label>
          {chosen.includes(name) && <SignalFields name={name} form={form} value={sent.get(name) ?? form.zero} readers={readers} />}
        </div>
      ))}
    </Dialog>
  );
}

export function Signal({ saga, sent, send, onClose }: Props & { sent: string[] }) {
  const forms = new Map(Object.entries(saga.signals ?? {}));
  const names = [...forms.keys()];
  const [name, setName] = useState(names.find((n) => !sent.includes(n)) ?? names[0] ?? "");
  const readers = useRef(new Map<string, () => Json>());
  const form = forms.get(name) ?? asJson;
  return (
    <Dialog title="Send a signal" action="Send" onSubmit={() => send({ signals: readAll(readers, [name]) })} onClose={onClose}>
      <div class="field">
        <label>
          <span>Signal</span>
          <select value={name} onChange={(e) => setName(e.currentTarget.value)}>
            {names.map((n) => (
              <option key={n}>{n}</option>
            ))}
          </select>
        </label>
      </div>
      {sent.includes(name) && <p class="notice warning">The run has this signal already. Only its first value in each round counts.</p>}
      <SignalFields key={name} name={name} form={form} value={form.zero} readers={readers} />
    </Dialog>
  );
}

function SignalFields({ name, form, value, readers }: { name: string; form: Form; value: Json; readers: Readers }) {
  const { fields, read } = useFields(formFor(form, value), value, { label: (c) => [name, ...(c.path ?? [])].join(".") });
  readers.current.set(name, read);
  return <>{fields}</>;
}
