import { save } from "@martinelli/client/files";
import { report, useClient, useGrain, useLiveResult, useVariable } from "@martinelli/client/react";
import { useState } from "react";

import { type Item, Items, Janitor, Names, Photos } from "./grain_gen.js";
import { Form, Photo, PhotoButton } from "./parts.js";

export function List({ me }: { me: string }) {
  const [items, { set }] = useVariable(Items);
  const janitor = useGrain(Janitor("main"));
  const [swept, setSwept] = useState("");
  const rows = [...(items ?? [])].sort(([a], [b]) => a.localeCompare(b));

  function add(fields: FormData) {
    const item = { text: fields.get("text") as string, done: false, author: me, hasPhoto: false };
    set(`${Date.now()}-${crypto.randomUUID()}-${me}`, item).catch(report); // It shows at once, also offline.
  }

  return (
    <section>
      <Form onSubmit={add}>
        <input name="text" aria-label="New item" placeholder="What do we need?" maxLength={200} required autoFocus />
        <button className="primary">Add</button>
      </Form>
      {rows.length === 0 && <p className="empty">{items ? "The list is empty. Add the first item above." : "Loading…"}</p>}
      <ul>
        {rows.map(([id, item]) => (
          <Row key={id} id={id} item={item} isMine={item.author === me} />
        ))}
      </ul>
      <footer>
        <button disabled={!rows.some(([, item]) => item.done)} onClick={() => void janitor.sweep().then(setSwept, report)}>
          Remove what is done
        </button>
        <small>{swept}</small>
      </footer>
    </section>
  );
}

function Row({ id, item, isMine }: { id: string; item: Item; isMine: boolean }) {
  const client = useClient();
  const { update } = client.variable(Items); // It writes only the fields that it is given.
  const name = useLiveResult(Names(item.author)); // It is empty while it loads.
  const author = name.value ?? (name.error || name.value === null ? "Unknown user" : "");
  const [isEditing, setEditing] = useState(false);

  function edit(fields: FormData) {
    update(id, { text: fields.get("text") as string }).catch(report);
  }

  async function attach(photo: File) {
    await save(client, Photos(id), photo); // The browser keeps it until it can upload it.
    await update(id, { hasPhoto: true });
  }

  const photoButton = isMine && <PhotoButton onChoose={attach} />;
  return isEditing ? (
    <li>
      <Form onSubmit={edit} onClose={() => setEditing(false)}>
        <input name="text" aria-label="Text" defaultValue={item.text} maxLength={200} required autoFocus />
        <button className="primary">Save</button>
        <button type="reset">Cancel</button>
      </Form>
    </li>
  ) : (
    <li>
      <label className={item.done ? "grow done" : "grow"}>
        <input type="checkbox" checked={item.done} onChange={(e) => void update(id, { done: e.target.checked }).catch(report)} />
        <span>
          {item.text} <small>{author}</small>
        </span>
      </label>
      {item.hasPhoto ? (
        <Photo file={Photos(id)} alt={item.text}>
          {photoButton}
        </Photo>
      ) : (
        photoButton
      )}
      <button onClick={() => setEditing(true)}>Edit</button>
    </li>
  );
}
