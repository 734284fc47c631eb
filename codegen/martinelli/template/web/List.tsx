import { upload } from "@martinelli/client/files";
import { useFileUrl } from "@martinelli/client/files/react";
import type { User } from "@martinelli/client/login";
import { Refusals } from "@martinelli/client/offline";
import { useClient, useGrain, useLive, useOffline, useOfflineStatus, useVariable } from "@martinelli/client/react";
import { useState } from "react";

import { type Item, Items, Janitor, Photos } from "./grain_gen.js";

export function List({ user }: { user: User }) {
  const [items, { set }] = useVariable(Items);
  const janitor = useGrain(Janitor("main"));
  const { state, pending } = useOfflineStatus();
  const offline = useOffline();
  const [report, setReport] = useState("");
  const rows = [...(items ?? [])].sort(([a], [b]) => a.localeCompare(b));
  // The server judges a change later. If a rule refuses it, it is taken back.
  const refused = useLive(Refusals)?.map((refusal) => (
    <button key={refusal.id} onClick={() => void offline.dismiss(refusal)}>
      Not saved: {refusal.error.reason ?? refusal.error.message}
    </button>
  ));

  async function add(form: FormData) {
    const item = { text: form.get("text") as string, done: false, author: user.name, hasPhoto: false };
    await set(`${Date.now()}-${crypto.randomUUID()}-${user.principal}`, item).catch(alert);
  }

  return (
    <>
      <header>
        <h1>Our list</h1>
        <small role="status">{pending > 0 ? `${state}, ${pending} waiting` : state}</small>
        <button onClick={() => void user.signOut()}>Sign out {user.name}</button>
      </header>
      <form action={add}>
        <input name="text" aria-label="New item" placeholder="What do we need?" maxLength={200} required autoFocus />
        <button>Add</button>
      </form>
      <ul>
        {rows.map(([id, item]) => (
          <Row key={id} id={id} item={item} isMine={id.endsWith(`-${user.principal}`)} />
        ))}
      </ul>
      <footer>
        <button onClick={() => void janitor.sweep().then(setReport, alert)}>Remove what is done</button>
        {report} {refused}
      </footer>
    </>
  );
}

function Row({ id, item, isMine }: { id: string; item: Item; isMine: boolean }) {
  const client = useClient();
  const { update } = client.variable(Items); // It leaves absent and undefined fields as they are.
  const { url } = useFileUrl(item.hasPhoto ? Photos(id) : null);

  async function attach(file?: File) {
    if (!file) return;
    await upload(client, Photos(id), file); // This requires a connection.
    await update(id, { hasPhoto: true });
  }

  return (
    <li>
      <label>
        <input type="checkbox" checked={item.done} onChange={(e) => void update(id, { done: e.target.checked }).catch(alert)} />
        {item.text} <small>{item.author}</small>
      </label>
      <button onClick={() => void update(id, { text: prompt("Text", item.text) ?? undefined }).catch(alert)}>Edit</button>
      {url && <img src={url} alt={item.text} />}
      {isMine && !item.hasPhoto && <input type="file" accept="image/*" onChange={(e) => void attach(e.target.files?.[0]).catch(alert)} />}
    </li>
  );
}
