// The page's model of one board. useBoard subscribes to the board's variables, and returns their values with the functions
// that change them. Layout is one list: the cards of a column, then an item for that column, and so on. `together` makes
// several edits one group, which the silos apply all or none.

import { type Item as ListItem, together } from "@martinelli/client/editing";
import { useList } from "@martinelli/client/editing/react";
import { keysOf } from "@martinelli/client/offline";
import { useLive, useOffline, useVariable } from "@martinelli/client/react";

import { Assignees, Attachments, Columns, Comments, Descriptions, Done, Due, type Item, Layout, Roles, Titles } from "../grain_gen.js";
import { report, secondsOf } from "./parts.js";
import { me } from "./session.js";

/** All that members edit on a board. */
export function partsOf(id: string) {
  return [
    Layout(id),
    Columns(id),
    Titles(id),
    Assignees(id),
    Due(id),
    Done(id),
    Comments(id),
    Attachments(id),
    keysOf(Descriptions, `${id}/`),
  ];
}

export interface Column {
  id: string;
  cards: string[];
}

function columnsOf(items: readonly ListItem<Item>[], order: readonly string[]): Column[] {
  const columns: Column[] = [];
  const cards: string[] = [];
  for (const { value } of items) {
    if (value.column) columns.push({ id: value.id, cards: cards.splice(0) });
    else cards.push(value.id);
  }
  columns.at(-1)?.cards.push(...cards); // Somebody has deleted their column meanwhile.
  const rankOf = ({ id }: Column) => (order.includes(id) ? order.indexOf(id) : order.length);
  return columns.sort((a, b) => rankOf(a) - rankOf(b));
}

export type OpenBoard = NonNullable<ReturnType<typeof useBoard>>;

/** Returns a live board with all that changes it, or undefined while it loads. Each change works offline. */
export function useBoard(id: string) {
  const store = useOffline();
  const [items, layout] = useList(Layout(id), { onRefusal: report });
  const [, order] = useList(Columns(id), { onRefusal: report });
  const [comments, thread] = useList(Comments(id), { onRefusal: report });
  const [titles, writeTitles] = useVariable(Titles(id));
  const [assignees, writeAssignees] = useVariable(Assignees(id));
  const [due, writeDue] = useVariable(Due(id));
  const [done, writeDone] = useVariable(Done(id));
  const roles = useLive(Roles(id));
  if (!layout || !order || !thread || !titles || !assignees || !due || !done || !roles) return undefined;

  const isOwner = roles.get(me) === "owner";
  const indexOf = (item: string) => layout.value.findIndex((other) => other.id === item);

  /** Makes the last column own the cards behind it, which it shows already. */
  const adoptStrays = () => {
    const last = layout.value.findLastIndex(({ column }) => column);
    if (last >= 0 && last < layout.length - 1) layout.move(last, layout.length - 1);
  };

  /** Lists the columns that the order lacks: a new one, or all of a board of the first version. */
  const completeOrder = () => {
    for (const item of layout.value) if (item.column && !order.value.includes(item.id)) order.append(item.id);
    // Two people may have done that at once.
    for (const repeated of order.items.filter(({ value }, at) => order.value.indexOf(value) < at)) order.remove(repeated.id);
  };

  /** Adds a card to a column, or else a column. */
  const add = (title: string, column?: string) =>
    together(store, (group) => {
      const item = crypto.randomUUID();
      adoptStrays();
      layout.insert(column ? indexOf(column) : layout.length, { id: item, column: !column });
      if (!column) completeOrder();
      group.variable(Titles(id)).set(item, title);
    });

  const columns = columnsOf(items, order.value);
  return {
    id,
    roles,
    isOwner,
    canEdit: isOwner || roles.get(me) === "editor",
    columns,
    isEmpty: (column: string) => !columns.find((other) => other.id === column)?.cards.length,
    titleOf: (item: string) => titles.get(item) ?? "",
    assigneeOf: (card: string) => [...roles.keys()].find((user) => user === assignees.get(card)),
    dueOf: (card: string) => due.get(card),
    isDone: (card: string) => done.includes(card),
    commentsOn: (card: string) => comments.filter(({ value }) => value.card === card),

    addColumn: (title: string) => add(title),
    addCard: (column: string, title: string) => add(title, column),
    rename: writeTitles.set,
    assign: (card: string, user: string) => (user ? writeAssignees.set(card, user) : writeAssignees.remove(card)),
    setDue: (card: string, date: Date | null) => (date ? writeDue.set(card, secondsOf(date)) : writeDue.remove(card)),
    setDone: (card: string, isDone: boolean) => (isDone ? writeDone.add(card) : writeDone.remove(card)),
    comment: (card: string, text: string) => thread.append({ card, author: me, text, sent: secondsOf(new Date()) }),
    removeComment: (comment: string) => thread.remove(comment),

    /** Puts a card before another card, or at the end of a column. */
    move: (card: string, before: string) => {
      adoptStrays();
      const [from, to] = [indexOf(card), indexOf(before)];
      if (from >= 0 && to >= 0) layout.move(from, to > from ? to - 1 : to);
    },

    /** Gives a column the place of another. */
    moveColumn: (column: string, other: string) => {
      completeOrder();
      const [from, to] = [order.value.indexOf(column), order.value.indexOf(other)];
      if (from >= 0 && to >= 0) order.move(from, to);
    },

    /** Deletes a card or a column. The edits of `also` are a part of the same change. */
    remove: (item: string, also?: () => void) =>
      together(store, (group) => {
        layout.remove(indexOf(item));
        if (order.value.includes(item)) order.remove(order.value.indexOf(item));
        if (titles.has(item)) group.variable(Titles(id)).remove(item);
        if (assignees.has(item)) group.variable(Assignees(id)).remove(item);
        if (due.has(item)) group.variable(Due(id)).remove(item);
        if (done.includes(item)) group.variable(Done(id)).remove(item);
        also?.();
      }),
  };
}
