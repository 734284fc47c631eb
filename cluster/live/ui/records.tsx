// The records of one key: in one kind, or in all kinds.

import { useState } from "preact/hooks";
import { type Form, type Kind, type Row, useConfig, usePoll } from "./api";
import { count, here } from "./background-status";
import { Cells, Editor, rereadRow } from "./editor";
import { titleOf } from "./entries";
import { Code, Empty, KeyText, Loaded, Pager, Table } from "./parts";
import { Preview } from "./preview";
import { go, href, type Query, url } from "./router";
import { keyAddress, Value } from "./values";

/** Shows a record as JSON. It is used when the record has no columns or does not fit them. */
export function RecordValue({ row, isOld = false }: { row: Row; isOld?: boolean }) {
  return (
    <>
      {isOld && <p class="notice note">This value has version {row.version}, which is not that of the columns.</p>}
      {row.problem && <p class="notice warning">{row.problem}</p>}
      {row.value !== undefined && <Value value={row.value} />}
      {row.encoded && <Code value={{ encoded: row.encoded }} />}
    </>
  );
}

/** The button that edits a record, with its dialog. It shows nothing unless the user may edit the record, and that fits its columns. */
function EditButton({ kind, record, onClose }: { kind: Kind; record: Row; onClose: () => void }) {
  const { changes } = useConfig();
  const [isOpen, setOpen] = useState(false);
  const state = kind.states?.find((s) => s.name === (record.state ?? ""));
  if (!changes || !state?.isEditable) return null;

  const isOld = !!record.version && record.version !== state.version;
  if (isOld || record.problem || !record.tag) return null;

  const close = () => {
    setOpen(false);
    onClose();
  };
  return (
    <>
      <button onClick={() => setOpen(true)}>Edit</button>
      {isOpen && <Editor form={state} row={record} isNew={false} keyForm={kind.key} reread={rereadRow} onClose={close} />}
    </>
  );
}

/** Everything that a kind stores under one key. */
export function Records({ kind, of, query }: { kind: Kind; of: string; query: Query }) {
  const page = usePoll<{ records: Row[]; more?: boolean }>(url("values.json", { kind: kind.name, key: of, skip: query.skip }));
  const at = (skip?: string) => href(["data", kind.name], { ...query, key: of, skip });
  return (
    <Loaded from={page}>
      {({ records, more }) => (
        <>
          {records.map((record, i) => (
            <article key={`${of} ${record.state ?? ""} ${record.event ?? i}`} class="card record">
              <h2>
                {record.state} <span class="badge">{record.is}</span> {record.event && <small>event {record.event}</small>}{" "}
                {record.version && <small>version {record.version}</small>}
              </h2>
              {kind.is === "files" && <Preview row={record} />}
              <RecordValue row={record} />
              <EditButton kind={kind} record={record} onClose={page.reload} />
            </article>
          ))}
          {records.length === 0 && <Empty>Nothing is stored under this key.</Empty>}
          <Pager first={query.skip && at()} next={more ? at(String(Number(query.skip ?? 0) + records.length)) : undefined} />
        </>
      )}
    </Loaded>
  );
}

/** The form that opens a key in all kinds. */
export function KeyForm() {
  return (
    <form
      class="bar"
      onSubmit={(e) => {
        e.preventDefault();
        go(keyAddress((new FormData(e.currentTarget).get("id") as string).trim()));
      }}
    >
      <input type="search" name="id" aria-label="An id or a key" placeholder="An id or a key" required autocomplete="off" />
      <button>Open in all kinds</button>
    </form>
  );
}

/** A single variable has no keys, and a view stores nothing. */
export const isSearchable = (kind: Kind) => kind.is !== "view" && (kind.is !== "variable" || !!kind.key);

interface KeysOfKind {
  kind: string;
  keys: string[];
  more?: boolean;
  error?: string;
}

/** What all kinds store under an id, and under the keys whose first part it is. */
export function AllRecords({ id, kinds }: { id: string; kinds: Kind[] }) {
  const found = usePoll<KeysOfKind[]>(url("api/key", { key: id }));
  return (
    <>
      <div class="bar">
        <h1>
          <KeyText text={id} />
        </h1>
        <span class="badge">in all kinds</span>
      </div>
      <Loaded from={found}>
        {(all) => (
          <>
            {all.map((one) => {
              const kind = kinds.find((k) => k.name === one.kind);
              return kind && <RecordsOfKind key={kind.name} id={id} kind={kind} found={one} />;
            })}
            {all.length === 0 && <Empty>Nothing is stored under this key.</Empty>}
          </>
        )}
      </Loaded>
      <p class="links dim">
        Search for it in the values of:
        {kinds.filter(isSearchable).map((kind) => (
          <a key={kind.name} href={href(["data", kind.name], { find: id })}>
            {kind.name}
          </a>
        ))}
      </p>
    </>
  );
}

function RecordsOfKind({ id, kind, found }: { id: string; kind: Kind; found: KeysOfKind }) {
  return (
    <section class="of-kind">
      {found.error && <p class="notice warning">{`${kind.name} cannot be read: ${found.error}`}</p>}
      {found.keys.map((key) => (
        <div key={key}>
          <h2>
            <a href={kind.is === "saga" ? here({ kind: kind.name, key }) : href(["data", kind.name], { key })}>{kind.name}</a>{" "}
            {key !== id && <small>{key}</small>}
          </h2>
          {kind.hasEntries ? <FirstEntries kind={kind} of={key} /> : <Records kind={kind} of={key} query={{}} />}
        </div>
      ))}
      {found.more && <a href={href(["data", kind.name], { prefix: id })}>More keys of {kind.name} begin with this id.</a>}
    </section>
  );
}

const entriesShown = 10;

function FirstEntries({ kind, of }: { kind: Kind; of: string }) {
  const address = url("api/entries", { kind: kind.name, key: of, q: JSON.stringify({ size: entriesShown }) });
  const page = usePoll<Form & { rows: Row[]; total: number }>(address);
  return (
    <Loaded from={page}>
      {({ columns, rows, total }) => (
        <>
          <Table
            head={columns.map((column) => (
              <th scope="col" class={column.type}>
                {titleOf(kind, column)}
              </th>
            ))}
            empty="There are no rows."
          >
            {rows.map((row, i) => (
              <tr key={i}>
                <Cells columns={columns} value={row.value} />
              </tr>
            ))}
          </Table>
          {total > rows.length && <a href={href(["data", kind.name], { key: of })}>Show all {count(total, "row")}</a>}
        </>
      )}
    </Loaded>
  );
}
