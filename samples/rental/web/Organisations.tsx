import { keysOf } from "@martinelli/client/offline";
import { useClient, useGrain, useLive, useOffline } from "@martinelli/client/react";
import { useEffect, useState, useSyncExternalStore } from "react";

import { Equipment } from "./Equipment.js";
import { Account, Album, Bookings, Defects, Items, Members, Memberships } from "./grain_gen.js";
import { Boundary, Form } from "./parts.js";
import { Team } from "./Team.js";

function onHashChange(changed: () => void) {
  addEventListener("hashchange", changed);
  return () => removeEventListener("hashchange", changed);
}

const open = (org: string) => location.replace(`#org=${org}`);

/** Shows the organisation that the page's address names. The link of an invitation has a secret there too. */
export function Organisations({ me }: { me: string }) {
  const link = new URLSearchParams(useSyncExternalStore(onHashChange, () => location.hash.slice(1)));
  const [named, secret] = [link.get("org") ?? "", link.get("secret")];
  const client = useClient();
  const account = useGrain(Account(me));
  const orgs = useLive(Memberships(me));
  const [isFounding, setFounding] = useState(false);
  if (!orgs) return <p className="empty">Loading…</p>;
  const org = orgs.has(named) ? named : [...orgs.keys()][0];

  async function found(fields: FormData, signal: AbortSignal) {
    const id = crypto.randomUUID();
    await client.grain(Account(me), { signal }).found(id, fields.get("org") as string);
    open(id);
  }

  return (
    <>
      {secret && (
        <section>
          <Form onSubmit={() => account.accept(named, secret).then(() => open(named))}>
            <h2 className="grow">You are invited to an organisation</h2>
            <button id="accept" className="primary">
              Accept
            </button>
          </Form>
        </section>
      )}
      {org && (
        <div className="row">
          <select className="grow" aria-label="Organisation" value={org} onChange={(e) => open(e.target.value)}>
            {[...orgs].map(([id, name]) => (
              <option key={id} value={id}>
                {name}
              </option>
            ))}
          </select>
          <button onClick={() => setFounding(true)}>New organisation</button>
        </div>
      )}
      {(!org || isFounding) && (
        <section>
          {!org && <p className="empty">You are in no organisation. Create one, or open the link of an invitation.</p>}
          <Form onSubmit={found} onClose={() => setFounding(false)}>
            <input name="org" aria-label="Name of the organisation" placeholder="Name of the organisation" maxLength={50} required />
            <button className="primary">Create</button>
            {org && <button type="reset">Cancel</button>}
          </Form>
        </section>
      )}
      {org && (
        <Boundary key={org} name="This organisation">
          <Organisation org={org} me={me} />
        </Boundary>
      )}
    </>
  );
}

function Organisation({ org, me }: { org: string; me: string }) {
  const offline = useOffline();
  useEffect(() => {
    offline.hold(Members(org), Items(org), Defects(org), Album(org), keysOf(Bookings, `${org}/`)).catch(console.warn);
  }, [offline, org]);
  const isAdmin = useLive(Members(org))?.get(me) === "admin"; // This only hides controls. The rules decide.
  return (
    <>
      <Equipment org={org} me={me} isAdmin={isAdmin} />
      <Team org={org} me={me} isAdmin={isAdmin} />
    </>
  );
}
