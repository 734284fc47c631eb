// The view Data: the kinds, and the tables that are paged by key.

import { useState } from "preact/hooks";
import { absent, type Kind, type Row, type State, useConfig, usePoll } from "./api";
import { Cells, Csv, Editor, Removal, rereadRow } from "./editor";
import { Entries } from "./entries";
import { nameOf } from "./form";
import { Empty, KeyText, Loaded, Off, Pager, Search, Table, Tabs } from "./parts";
import { Preview } from "./preview";
import { AllRecords, isSearchable, KeyForm, Records, RecordValue } from "./records";
import { decode, go, href, type Query, url, useRoute } from "./router";
import { ValueSearch } from "./search";
import { WithSidebar } from "./side";
import { keyAddress } from "./values";

const sorts = { grain: "Grains", variable: "Variables", view: "Views", files: "Files", saga: "Sagas" };

export function Data() {
  const { values } = useConfig();
  const { path, query } = useRoute();
  // A handler from live.HandlerWith has no API, but may have values.json, which lists kinds and keys without their types.
  const kinds = usePoll<Kind[]>(values ? "api/kinds" : "values.json");
  if (!values && kinds.error?.status === 403)
    return <Off setting="Values">Keys and values are hidden, because they may be personal data.</Off>;
  const linkTo = ({ name, is }: Kind) => ({
    title: name,
    href: is === "saga" && values ? href(["background"], { kind: name }) : href(["data", name]),
    isCurrent: name === path[1],
  });
  return (
    <Loaded from={kinds}>
      {(all) => {
        const kind = all.find((k) => k.name === path[1]);
        const groups = Object.entries(sorts).map(([is, title]) => ({ title, links: all.filter((k) => k.is === is).map(linkTo) }));
        const hint = all.length > 0 ? "Choose a kind to see its data." : "The application has no grains, variables or views.";
        return (
          <WithSidebar label="Find a kind" groups={groups}>
            {values && !path[1] && <KeyForm />}
            {kind ? (
              <OfKind key={kind.name} kind={kind} query={query} />
            ) : values && !path[1] && query.key ? (
              <AllRecords key={query.key} id={query.key} kinds={all} />
            ) : (
              <Empty>{path[1] ? `There is no kind ${path[1]}.` : hint}</Empty>
            )}
          </WithSidebar>
        );
      }}
    </Loaded>
  );
}

function OfKind({ kind, query }: { kind: Kind; query: Query }) {
  const { values } = useConfig();
  const { key } = query;
  const canSearch = values && key === undefined && isSearchable(kind);
  const state = kind.states?.find((s) => s.name === query.state) ?? kind.states?.[0];
  return (
    <>
      <div class="bar">
        <h1>
          {key === undefined ? (
            kind.name
          ) : (
            <>
              <a href={href(["data", kind.name], { state: query.state })}>{kind.name}</a> / <KeyText text={key} />
            </>
          )}
        </h1>
        <span class="badge">{kind.lattice ?? kind.is}</span>
        {values && key && <a href={keyAddress(key)}>This key in all kinds</a>}
      </div>
      {canSearch && <ValueSearch kind={kind} text={query.find} />}
      {canSearch && query.find !== undefined ? null : kind.hasEntries && (key !== undefined || !kind.key || kind.is === "view") ? (
        <Entries key={key} kind={kind} query={query} />
      ) : key !== undefined ? (
        <Records kind={kind} of={key} query={query} />
      ) : (
        <>
          {kind.is === "grain" && kind.states && (
            <Tabs
              label="States"
              tabs={kind.states.map((s) => ({
                title: s.name,
                href: href(["data", kind.name], { ...query, state: s.name }),
                isCurrent: s === state,
              }))}
            />
          )}
          <Rows key={state?.name} kind={kind} state={state?.is === "grains.Journal" ? undefined : state} query={query} />
        </>
      )}
    </>
  );
}

interface RowPage {
  rows: Row[];
  next?: string | undefined;
}

interface KeyPage {
  keys: string[];
  next?: string;
}

function rowsOf(kind: Kind, page: RowPage | KeyPage): RowPage {
  if ("rows" in page) return page;
  const unescape = (key: string) => decode(key.replaceAll("+", " "));
  return { rows: page.keys.map((key) => ({ kind: kind.name, key: unescape(key) })), next: page.next && unescape(page.next) };
}

/** The table of a kind's rows. Without a state, it lists only the keys. */
function Rows({ kind, state, query }: { kind: Kind; state: State | undefined; query: Query }) {
  const { values, changes } = useConfig();
  const { prefix, from } = query;
  const table = { kind: kind.name, state: state?.name };
  const page = usePoll<RowPage | KeyPage>(url(values ? "api/rows" : "values.json", { ...table, prefix, from }));
  const [open, setOpen] = useState<{ to: "add" | "edit" | "remove"; row: Row }>();
  const at = (more: Query) => href(["data", kind.name], { state: query.state, ...more });
  const columns = state?.columns ?? [];
  const hasKeys = kind.is !== "variable" || !!kind.key || !values;
  const canEdit = changes && state?.isEditable;
  const isOld = (row: Row) => !!row.version && row.version !== state?.version;
  const close = () => {
    setOpen(undefined);
    page.reload();
  };

  const cells = (row: Row) =>
    row.problem || isOld(row) ? (
      <td colSpan={columns.length}>
        <RecordValue row={row} isOld={isOld(row)} />
      </td>
    ) : row.value === undefined ? (
      <td colSpan={columns.length} class="dim">
        Nothing is stored.
      </td>
    ) : (
      <Cells columns={columns} value={row.value} />
    );
  const actions = (row: Row) => (
    <td class="actions">
      {canEdit && !row.problem && !isOld(row) && (
        <button class="link" onClick={() => setOpen({ to: "edit", row })}>
          Edit
        </button>
      )}
      {changes && kind.is === "files" && row.value !== undefined && (
        <>
          <a href={url("api/file", { kind: kind.name, key: row.key })} target="_blank" rel="noreferrer">
            Contents
          </a>
          <button class="link danger" onClick={() => setOpen({ to: "remove", row })}>
            Remove
          </button>
        </>
      )}
    </td>
  );
  const hasPreviews = changes && kind.is === "files";
  const head = columns.map((column) => (
    <th key={nameOf(column)} scope="col" class={column.type}>
      {nameOf(column)}
    </th>
  ));
  return (
    <>
      <div class="bar">
        {hasKeys && (
          <Search label="Keys that begin with…" value={prefix ?? ""} onSearch={(text) => go(at({ prefix: text || undefined }), true)} />
        )}
        {prefix && (
          <a class="button" href={at({ key: prefix })}>
            Open this key
          </a>
        )}
        <button onClick={page.reload}>Refresh</button>
        {state && <Csv of={table} />}
        {canEdit && hasKeys && (
          <button class="primary" onClick={() => setOpen({ to: "add", row: { kind: kind.name, key: "", state: state.name, tag: absent } })}>
            Add a row
          </button>
        )}
      </div>
      <Loaded from={{ ...page, data: page.data && rowsOf(kind, page.data) }}>
        {({ rows, next }) => (
          <>
            <Table
              head={[...(hasKeys ? ["key"] : []), ...(hasPreviews ? ["preview"] : []), ...head, <td key="" />]}
              empty={
                (prefix ? "No key begins with that." : "Nothing is stored yet.") +
                (kind.hasEntries ? " To add entries, type a new key above, and open it." : "")
              }
            >
              {rows.map((row) => (
                <tr key={row.key}>
                  {hasKeys && (
                    <td class="cell">
                      <a href={at({ key: row.key })}>
                        <KeyText text={row.key} />
                      </a>
                    </td>
                  )}
                  {hasPreviews && (
                    <td>
                      <Preview row={row} />
                    </td>
                  )}
                  {state && cells(row)}
                  {actions(row)}
                </tr>
              ))}
            </Table>
            <Pager first={from === undefined ? undefined : at({ prefix })} next={next && at({ prefix, from: next })} />
          </>
        )}
      </Loaded>
      {open?.to === "remove" && <Removal what="file" row={open.row} onClose={close} />}
      {open && open.to !== "remove" && state && (
        <Editor
          form={state}
          row={{ is: state.is, ...open.row }}
          isNew={open.to === "add"}
          keyForm={kind.key}
          reread={rereadRow}
          onClose={close}
        />
      )}
    </>
  );
}
