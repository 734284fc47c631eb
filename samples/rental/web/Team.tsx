import { report, useGrain, useLive, useLiveResult, useOffline } from "@martinelli/client/react";
import { useEffect, useState } from "react";

import { Invitations, Members, Org, Profiles, type Role } from "./grain_gen.js";
import { Boundary, Form } from "./parts.js";

const roles = (["staff", "admin"] satisfies Role[]).map((role) => <option key={role}>{role}</option>);

export function Team({ org, me, isAdmin }: { org: string; me: string; isAdmin: boolean }) {
  const grain = useGrain(Org(org));
  return (
    <section id="team">
      <h2>Team</h2>
      <ul>
        {[...(useLive(Members(org)) ?? [])].map(([principal, role]) => (
          <li key={principal}>
            <Member principal={principal} />
            <select
              aria-label="Role"
              value={role}
              disabled={!isAdmin}
              onChange={(e) => void grain.setRole(principal, e.target.value).catch(report)}
            >
              {roles}
            </select>
            {principal === me && <button onClick={() => void grain.remove(me).catch(report)}>Leave</button>}
            {principal !== me && isAdmin && (
              <button className="danger" onClick={() => void grain.remove(principal).catch(report)}>
                Remove
              </button>
            )}
          </li>
        ))}
      </ul>
      {isAdmin && (
        <Boundary name="The invitations">
          <Invite org={org} />
        </Boundary>
      )}
    </section>
  );
}

function Member({ principal }: { principal: string }) {
  const offline = useOffline();
  useEffect(() => void offline.hold(Profiles(principal)).catch(console.warn), [offline, principal]);
  const profile = useLiveResult(Profiles(principal)).value;
  return (
    <span className="grow">
      {profile?.name} <small>{profile?.email}</small>
    </span>
  );
}

function Invite({ org }: { org: string }) {
  const grain = useGrain(Org(org));
  const invitations = useLive(Invitations(org));
  const [path, setPath] = useState("");
  return (
    <>
      <ul>
        {[...(invitations ?? [])].map(([id, { role, sent, expires }]) => (
          <li key={id}>
            <span className="grow">
              Invitation as {role}
              <small>
                sent {sent.toLocaleString()}, valid until {expires.toLocaleDateString()}
              </small>
            </span>
            <button onClick={() => void grain.withdraw(id).catch(report)}>Withdraw</button>
          </li>
        ))}
      </ul>
      <Form onSubmit={(fields) => grain.invite(fields.get("address") as string, fields.get("role") as Role).then(setPath)}>
        <input name="address" type="email" aria-label="E-mail address" placeholder="E-mail address" required />
        <select name="role" aria-label="Role">
          {roles}
        </select>
        <button className="primary">Invite</button>
      </Form>
      {path && (
        <p>
          <small>
            The mail is sent, with this link: <output>{location.origin + path}</output>
          </small>
        </p>
      )}
    </>
  );
}
