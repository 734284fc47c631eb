// What the tables of rows and of entries share: their cells, and the dialogs that change a row.

import { useState } from "preact/hooks";
import { absent, type Column, failureOf, type Form, get, type Json, post, type Row } from "./api";
import { type FieldOptions, KeyField, useFields, valueAt } from "./form";
import { Code, Dialog, KeyText } from "./parts";
import { type Query, url } from "./router";
import { InlineValue, Linked } from "./values";

const longestCell = 1000;

export function Cells({ columns, value }: { columns: Column[]; value: Json | undefined }) {
  return (
    <>
      {columns.map((column, i) => {
        const part = valueAt(value, column.path) ?? null;
        const whole = typeof part === "string" ? part : JSON.stringify(part);
        const text = whole.length > longestCell ? `${whole.slice(0, longestCell)}…` : whole;
        const field = column.path?.at(-1) ?? "";
        const constant = column.type === "integer" && column.constants?.find((c) => c.value === text);
        const isNested = typeof part === "object" && text === whole;
        return (
          <td key={i} class={`cell ${column.type} ${part === null ? "dim" : ""}`} title={text}>
            {constant && <small>{constant.name} </small>}
            {isNested ? (
              <InlineValue value={part} field={field} />
            ) : (
              <Linked value={part} field={field}>
                {text}
              </Linked>
            )}
          </td>
        );
      })}
    </>
  );
}

export const Csv = ({ of }: { of: Query }) => (
  <a class="button" href={url("api/csv", of)} title="The file has the whole table, without any search or filter.">
    CSV of all rows
  </a>
);

/** Loads what a state or a register has now under the key of a row. */
export async function rereadRow({ kind, state, key }: Row): Promise<Row | undefined> {
  const { rows } = await get<{ rows: Row[] }>(url("api/rows", { kind, state, prefix: key, from: key }));
  return rows.find((row) => row.key === key && row.tag !== absent);
}

interface EditorProps extends FieldOptions {
  form: Form;
  row: Row;
  isNew: boolean;
  /** The form of the row's key, if that belongs to the row. */
  keyForm?: string | undefined;
  /** Loads the stored row that a rejected one conflicts with. */
  reread: (row: Row) => Promise<Row | undefined>;
  save?: ((row: Row) => Promise<unknown>) | undefined;
  onClose: () => void;
}

/**
 * The dialog that adds or edits a row. After a conflict it shows the current value, and the next attempt applies the user's changes to that
 * value.
 */
export function Editor({ form, row, isNew, keyForm, reread, save = (r) => post("api/put", r), onClose, ...options }: EditorProps) {
  const [base, setBase] = useState(row);
  const [key, setKey] = useState(row.key);
  const [conflict, setConflict] = useState<{ present: Row | undefined }>();
  const { fields, read } = useFields(form, base.value ?? form.zero, options);
  const submit = async () => {
    const changed = { ...base, key, value: read() };
    try {
      await save(changed);
    } catch (error) {
      if (failureOf(error).status === 409) {
        const present = await reread(changed);
        setConflict({ present });
        const fits = !present || (!present.problem && present.version === (base.version ?? present.version));
        if (!isNew && fits) setBase(present ?? { ...base, tag: absent });
      }
      throw error;
    }
  };
  return (
    <Dialog title={`${isNew ? "Add a row to" : "Edit a row of"} ${row.kind}`} action="Save" onSubmit={submit} onClose={onClose}>
      {conflict && (
        <div class="field" role="status">
          <h2>The present value</h2>
          {conflict.present ? <Code value={conflict.present.value} /> : <p>The row does not exist now. Saving adds it.</p>}
        </div>
      )}
      {keyForm && <KeyField label="key" form={keyForm} value={key} onChange={isNew ? setKey : undefined} />}
      {fields}
    </Dialog>
  );
}

export function Removal({ what, row, onClose }: { what: "file" | "entry"; row: Row; onClose: () => void }) {
  return (
    <Dialog title={`Remove this ${what}?`} action="Remove" isDangerous onSubmit={() => post("api/remove", row)} onClose={onClose}>
      <p>
        {what === "file" && (
          <>
            Its key is <KeyText text={row.key} />.{" "}
          </>
        )}
        This cannot be undone.
      </p>
      <Code value={row.value} />
    </Dialog>
  );
}
