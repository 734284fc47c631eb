import { from } from "@martinelli/client";
import { save } from "@martinelli/client/files";
import { report, useClient, useGrain, useLive, useLiveResult, usePages, useVariable } from "@martinelli/client/react";
import { useState } from "react";

import { Album, type Booking, Bookings, Damage, Defects, Desk, type Item, Items, Photos, Profiles } from "./grain_gen.js";
import { Form, Photo, PhotoButton } from "./parts.js";

const euros = (cents: number) => (cents / 100).toLocaleString("en", { style: "currency", currency: "EUR" });

/** The cost of each defect, in cents. */
const costs = { dirty: 2500, broken: 15000 };

export function Equipment({ org, me, isAdmin }: { org: string; me: string; isAdmin: boolean }) {
  const desk = useGrain(Desk(org));
  const [typed, setTyped] = useState("");
  const query = from(Items(org)).where({ field: "value.name", words: typed }).orderBy("value.name", "asc", { alphabetical: true });
  const { items, total, hasMore, loadMore } = usePages(query, 20);
  const damage = useLive(Damage.group(org), { local: true });

  const add = (fields: FormData) =>
    desk.save(crypto.randomUUID(), { name: fields.get("item") as string, deposit: Math.round(Number(fields.get("euros")) * 100) });

  return (
    <section id="equipment">
      <div className="row">
        <h2 className="grow">Equipment</h2>
        <small>Damage: {euros(damage?.[0] ?? 0)}</small>
      </div>
      <div className="row">
        <input type="search" aria-label="Search" placeholder="Search" maxLength={200} onChange={(e) => setTyped(e.target.value)} />
      </div>
      {total === 0 && <p className="empty">{typed ? "No item matches." : "There is no equipment yet."}</p>}
      <ul>
        {items.map(({ key, value }) => (
          <Row key={key} org={org} me={me} id={key} item={value} />
        ))}
      </ul>
      {hasMore && <button onClick={loadMore}>Show more</button>}
      {isAdmin && (
        <Form onSubmit={add}>
          <input name="item" aria-label="New item" placeholder="New item" maxLength={50} required />
          <input
            name="euros"
            type="number"
            aria-label="Deposit in euros"
            placeholder="Deposit in €"
            min={0}
            max={100000}
            step={0.01}
            required
          />
          <button className="primary">Add</button>
        </Form>
      )}
    </section>
  );
}

function Row({ org, me, id, item }: { org: string; me: string; id: string; item: Item }) {
  const client = useClient();
  const desk = useGrain(Desk(org));
  const bookings = [...(useLive(Bookings(`${org}/${id}`)) ?? [])].sort(([, a], [, b]) => a.from.getTime() - b.from.getTime());
  const [defects, { set, remove }] = useVariable(Defects(org));
  const [album, { set: addToAlbum }] = useVariable(Album(org));
  const photos = [...(album ?? [])].filter(([, item]) => item === id);

  function book(fields: FormData) {
    const noonOf = (name: string) => new Date(`${fields.get(name) as string}T12:00`);
    return desk.book(id, crypto.randomUUID(), noonOf("from"), noonOf("to"));
  }

  async function attach(photo: File) {
    const key = `${org}/${me}/${crypto.randomUUID()}`;
    await save(client, Photos(key), photo);
    await addToAlbum(key, id);
  }

  return (
    <li>
      <span className="grow">
        <b>{item.name}</b> <small>Deposit: {euros(item.deposit)}</small>
      </span>
      {Object.entries(costs).map(([defect, cents]) => {
        const key = `${id}/${defect}`;
        const mark = (isFound: boolean) => void (isFound ? set(key, cents) : remove(key)).catch(report);
        return (
          <label key={defect}>
            <input type="checkbox" name={defect} checked={defects?.has(key) ?? false} onChange={(e) => mark(e.target.checked)} /> {defect}
          </label>
        );
      })}
      <div className="row">
        {photos.map(([key]) => (
          <Photo key={key} file={Photos(key)} alt={item.name} />
        ))}
        <PhotoButton onChoose={attach} />
      </div>
      {bookings.map(([key, booking]) => (
        <Booked key={key} booking={booking} onCancel={() => desk.cancel(id, key)} />
      ))}
      <Form onSubmit={book}>
        <label>
          From <input name="from" type="date" required />
        </label>
        <label>
          To <input name="to" type="date" required />
        </label>
        <button>Book</button>
      </Form>
    </li>
  );
}

function Booked({ booking: { by, from, to, status }, onCancel }: { booking: Booking; onCancel: () => Promise<void> }) {
  const profile = useLiveResult(Profiles(by));
  const name = profile.error ? "Former member" : profile.value?.name; // A rule refuses the profile of one who has left.
  return (
    <div className="row">
      <span className="grow">
        {from.toLocaleDateString()} – {to.toLocaleDateString()} <small>{name}</small>
      </span>
      <small className={status}>{status}</small>
      {status !== "cancelled" && to > new Date() && <button onClick={() => void onCancel().catch(report)}>Cancel</button>}
    </div>
  );
}
