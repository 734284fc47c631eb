// The page of integration/internal/trips. Its address names the user and the trip. With `thin` it has no offline node.
// Nothing here asks whether there is a network: Go declares the order and the balances, and the page writes the search.
import { createClient, from } from "@martinelli/client";
import { offline } from "@martinelli/client/offline";
import { MartinelliProvider, useLive, useOfflineStatus, usePages, useVariable } from "@martinelli/client/react";
import { Component, type ReactNode, useState } from "react";
import { createRoot } from "react-dom/client";

import {
  Balances,
  ByDate,
  type Expense,
  Expenses,
  Members,
  Payments,
  SavedSearch,
} from "../../../../../integration/internal/trips/grain_gen.js";

const address = new URLSearchParams(location.search);
const [me, trip] = [address.get("user") ?? "", address.get("trip") ?? ""];
const isThin = address.has("thin");
const client = createClient({ url: "/api", token: me, offline: isThin ? undefined : offline({ user: me }) });

// The balances need all their variables. The hold fails only offline, before the first visit has ended.
const held = [Members(trip), Expenses(trip), Payments(trip), SavedSearch(trip)];
if (!isThin) client.offline.hold(...held).then(() => (document.body.id = "held"), reportError);

const lineOf = ({ title, cents }: Expense) => `${title} ${String(cents)}`;

function Lines({ id, lines }: { id: string; lines: string[] }) {
  return (
    <ul id={id}>
      {lines.map((line, at) => (
        <li key={at}>{line}</li>
      ))}
    </ul>
  );
}

function NewExpense() {
  const members = useLive(Members(trip));
  const add = (form: FormData) => {
    const field = (name: string) => form.get(name) as string;
    const [title, place, cents] = [field("title"), field("place"), BigInt(field("cents"))];
    const expense = { payer: me, title, place, cents, day: new Date(), participants: [...(members ?? [])] };
    return client.variable(Expenses(trip)).set(crypto.randomUUID(), expense);
  };
  return (
    members && (
      <form action={add}>
        <input name="title" />
        <input name="place" />
        <input name="cents" />
        <button id="add">Add</button>
      </form>
    )
  );
}

/** Any member can store any text as the saved search. That must not take the rest of the page away. */
class SavedBoundary extends Component<{ children: ReactNode }, { hasFailed: boolean }> {
  override state = { hasFailed: false };

  static getDerivedStateFromError() {
    return { hasFailed: true };
  }

  override render() {
    return this.state.hasFailed ? <Lines id="saved" lines={["The saved search does not work"]} /> : this.props.children;
  }
}

function Saved({ text }: { text: string }) {
  const { items } = usePages(from(Expenses(trip), text));
  return <Lines id="saved" lines={items.map(({ value }) => lineOf(value))} />;
}

function Search() {
  const [words, setWords] = useState("");
  const query = from(Expenses(trip))
    .where({ field: ["value.title", "value.place"], words }, { field: "value.participants", contains: me })
    .where({ field: "value.day", ge: new Date("2020-01-01") })
    .orderBy("value.cents", "desc");
  const found = usePages(query);
  const [stored, { set: store }] = useVariable(SavedSearch(trip));
  return (
    <>
      <input name="search" maxLength={200} value={words} onChange={(event) => setWords(event.target.value)} />
      <button id="save" onClick={() => void store(query.text)}>
        Save
      </button>
      <Lines id="found" lines={found.items.map(({ value }) => lineOf(value))} />
      <SavedBoundary key={stored}>{stored && <Saved text={stored} />}</SavedBoundary>
    </>
  );
}

function Totals() {
  const list = usePages(ByDate(trip), 50, { local: true });
  const balances = usePages(from(Balances.group(trip)).orderBy("user"), 50, { local: true });
  // The silos compute this view, so it lacks the changes that wait.
  const debtors = usePages(from(Balances.group(trip)).where({ field: "cents", lt: 0n }));
  return (
    <>
      <Lines id="list" lines={list.items.map(({ expense }) => lineOf(expense))} />
      <Lines id="balances" lines={balances.items.map(({ user, cents }) => `${user} ${String(cents)}`)} />
      <Lines id="debtors" lines={debtors.items.map(({ user }) => user)} />
    </>
  );
}

function Sync() {
  const { state, pending } = useOfflineStatus();
  return <Lines id="sync" lines={[`${state}, ${pending} waiting`]} />;
}

createRoot(document.getElementById("root") as HTMLElement).render(
  <MartinelliProvider client={client}>
    {!isThin && <Sync />}
    <NewExpense />
    <Totals />
    <Search />
  </MartinelliProvider>,
);
