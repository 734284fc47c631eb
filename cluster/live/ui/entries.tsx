// The live table of a map, a set or a view. The silo searches, filters and sorts it: see docs/queries.md.

import { useState } from "preact/hooks";
import { absent, type Column, failureOf, type Form, get, type Json, type Kind, post, type Row, useConfig, usePoll } from "./api";
import { Cells, Csv, Editor, Removal } from "./editor";
import { nameOf, parseInput, valueAt } from "./form";
import { Loaded, Pager, Problem, Search, Table } from "./parts";
import { go, href, type Query, url } from "./router";

interface Page extends Form {
  rows: Row[];
  total: number;
  next?: string;
  position: string;
}

interface Props {
  kind: Kind;
  query: Query;
}

const pageSize = 50;
const pollInterval = 500;
const follow = (address: string, last: Page) => `${address}&after=${encodeURIComponent(last.position)}`;

const addressOf = (kind: Kind, key: string | undefined, q: object) => url("api/entries", { kind: kind.name, key, q: JSON.stringify(q) });

/** Returns the field of a column in a query. */
const fieldOf = (kind: Kind, column: Column) => (column.path ?? []).slice(kind.lattice === "Map" ? 0 : 1).join(".");

/** Returns the title of a column. A field of the value keeps its prefix only if it could be taken for the key. */
export const titleOf = (kind: Kind, column: Column) => fieldOf(kind, column).replace(/^value\.(?!key\b)/, "") || "value";

/** Bytes are shown as text too, but have no words. */
const isString = (column: Column) => column.type === "text" && column.hasWords === true;

/** Returns the key of the group of a view's row. A key that is not a string is JSON. */
function groupOf(columns: Column[], row: Row): string {
  const key = valueAt(row.value, ["value", "key"]);
  return columns.some((c) => nameOf(c) === "value.key" && isString(c) && !c.optional) ? (key as string) : JSON.stringify(key);
}

/** Returns the name of the URL parameter that holds a column's filter. */
const filterOf = (column: Column) => `where.${nameOf(column)}`;

const operators: Record<string, string> = { "=": "eq", "!=": "ne", "<": "lt", "<=": "le", ">": "gt", ">=": "ge" };

/** A filter is a value, which may follow an operator. */
function conditionOf(field: string, column: Column, filter: string): Json {
  const [, sign = "", text = ""] = /^(!=|[<>]=?|=)?\s*(.*)$/s.exec(filter) ?? [];
  const operator = operators[sign] ?? (column.hasWords ? "words" : Array.isArray(column.example) ? "contains" : "eq");
  if (operator === "words") return { field, words: text };
  if (column.optional && text === "null") return { field, [operator]: null };
  const isDate = column.type === "time" && /^\d{4}-\d\d-\d\d$/.test(text);
  return { field, [operator]: parseInput(column, isDate ? `${text}T00:00:00Z` : text) };
}

function queryOf(kind: Kind, columns: Column[], query: Query): object {
  const and = columns.flatMap((column) => {
    const filter = query[filterOf(column)];
    return filter ? [conditionOf(fieldOf(kind, column), column, filter)] : [];
  });
  if (query.search) and.push({ field: columns.filter((c) => c.hasWords).map((c) => fieldOf(kind, c)), words: query.search });
  const order = columns
    .filter((column) => nameOf(column) === query.sort)
    .map((column) => ({ field: fieldOf(kind, column), descending: query.order === "descending", alphabetical: isString(column) }));
  return { where: and.length > 0 ? { and } : undefined, order, size: pageSize, after: query.after };
}

/** The table of entries. It loads the columns first, because the query depends on their types. */
export function Entries({ kind, query }: Props) {
  const form = usePoll<Form>(addressOf(kind, query.key, { size: 1 }));
  return <Loaded from={form}>{(loaded) => <LiveTable kind={kind} query={query} form={loaded} />}</Loaded>;
}

function LiveTable({ kind, query, form }: Props & { form: Form }) {
  const { columns } = form;
  const [open, setOpen] = useState<{ to: "add" | "edit" | "remove"; row: Row }>();
  const isFiltered = columns.some((column) => query[filterOf(column)]);
  const [showsFilters, setShowsFilters] = useState(isFiltered);
  const canAdd = useConfig().changes && kind.is !== "view";
  const isMap = kind.lattice === "Map";
  let address, filterError;
  try {
    address = addressOf(kind, query.key, queryOf(kind, columns, query));
  } catch (error) {
    filterError = failureOf(error);
  }
  const page = usePoll(address, pollInterval, follow);
  const error = filterError ?? page.error;
  const at = (changes: Query) => href(["data", kind.name], { ...query, after: undefined, ...changes });
  const search = (name: string, label: string) => (
    <Search label={label} value={query[name] ?? ""} onSearch={(text) => go(at({ [name]: text || undefined }), true)} />
  );

  const reread = async ({ value }: Row) => {
    const where = { field: isMap ? "key" : "", eq: valueAt(value, [isMap ? "key" : "value"]) };
    return (await get<Page>(addressOf(kind, query.key, { where }))).rows[0];
  };
  // The element of a set is its own key. The new element is added before the old one is removed, so that an error cannot lose both.
  const replaceElement = async (changed: Row) => {
    if (changed.tag === open?.row.tag && JSON.stringify(changed.value) === JSON.stringify(open?.row.value)) return;
    const { tag } = await post<{ tag?: string }>("api/put", { ...changed, tag: absent });
    if (tag === open?.row.tag) return;
    await post("api/remove", open?.row).catch((error: unknown) => {
      const { status, message } = failureOf(error);
      const isGone = status === 409;
      if (!isGone) throw new Error(`The new element is added, but the old one may remain: ${message}`);
    });
  };

  const head = columns.map((column) => {
    const sort = nameOf(column);
    const order = query.sort !== sort ? undefined : query.order === "descending" ? "descending" : "ascending";
    const next = order === "descending" ? { sort: undefined, order: undefined } : { sort, order: order && "descending" };
    return (
      <th key={sort} scope="col" class={column.type} aria-sort={order}>
        {column.type === "json" ? titleOf(kind, column) : <a href={at(next)}>{titleOf(kind, column)}</a>}
        {(showsFilters || isFiltered) && search(filterOf(column), `Filter ${titleOf(kind, column)}`)}
      </th>
    );
  });
  const empty = query.search || isFiltered ? "No row matches." : "There are no rows.";
  return (
    <>
      <div class="bar">
        {columns.some((column) => column.hasWords) && search("search", "Search")}
        <button
          aria-pressed={showsFilters || isFiltered}
          onClick={() => {
            setShowsFilters(!showsFilters && !isFiltered);
            go(at(Object.fromEntries(columns.map((column) => [filterOf(column), undefined]))), true);
          }}
        >
          Filters
        </button>
        <Csv of={{ kind: kind.name, key: query.key }} />
        {canAdd && (
          <button
            class="primary"
            onClick={() => setOpen({ to: "add", row: { kind: kind.name, key: query.key ?? "", is: "entry", tag: absent } })}
          >
            Add a row
          </button>
        )}
      </div>
      {(showsFilters || isFiltered) && (
        <p class="dim hint">
          A filter has words or a value. It may begin with an operator: <code>{Object.keys(operators).join(" ")}</code>
        </p>
      )}
      <Problem error={error} />
      <Table head={[...head, <td key="" />]} empty={page.data ? empty : error ? "The rows cannot be shown." : "Loading…"}>
        {(page.data?.rows ?? []).map((row) => {
          const group = kind.key === "group" && !query.key && groupOf(columns, row);
          return (
            <tr key={JSON.stringify(isMap ? valueAt(row.value, ["key"]) : row.value)}>
              <Cells columns={columns} value={row.value} />
              <td class="actions">
                {group && <a href={href(["data", kind.name], { key: group })}>Open its group</a>}
                {canAdd && kind.lattice !== "GSet" && (
                  <>
                    <button class="link" onClick={() => setOpen({ to: "edit", row })}>
                      Edit
                    </button>
                    <button class="link danger" onClick={() => setOpen({ to: "remove", row })}>
                      Remove
                    </button>
                  </>
                )}
              </td>
            </tr>
          );
        })}
      </Table>
      <Pager first={query.after && at({})} next={page.data?.next && at({ after: page.data.next })}>
        {page.data && `${page.data.total.toLocaleString("en")} ${page.data.total === 1 ? "row" : "rows"} `}
        {page.data && !error && <span class="badge good">Live</span>}
      </Pager>
      {open?.to === "remove" && <Removal what="entry" row={open.row} onClose={() => setOpen(undefined)} />}
      {open && open.to !== "remove" && (
        <Editor
          form={form}
          row={open.row}
          isNew={open.to === "add"}
          label={(column) => titleOf(kind, column)}
          isLocked={(column) => open.to === "edit" && column.path?.[0] === "key"}
          reread={reread}
          save={open.to === "edit" && !isMap ? replaceElement : undefined}
          onClose={() => setOpen(undefined)}
        />
      )}
    </>
  );
}
