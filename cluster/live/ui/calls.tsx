// The view Calls: a form that calls a grain's method, or starts a saga.

import { useEffect, useState } from "preact/hooks";
import { type Failure, failureOf, type Form, type Json, type Kind, post, useConfig, usePoll } from "./api";
import { KeyField, useFields } from "./form";
import { Code, Empty, Loaded, Off, Problem } from "./parts";
import { go, href, type Query, useRoute } from "./router";
import { WithSidebar } from "./side";
import { type Answer, callAs, isUnderDev, principalOf, type User } from "./user";

export function Calls() {
  const { values, changes } = useConfig();
  const { path, query } = useRoute();
  const [, name, method] = path;
  const kinds = usePoll<Kind[]>(values && changes ? "api/kinds" : undefined);
  if (!changes) return <Off setting="Changes">This page is read-only, so it cannot call grains or start sagas.</Off>;
  if (!values) return <Off setting="Values">Calls are off, because their results may be personal data.</Off>;
  const linkTo = (kind: string, to?: string) => ({
    title: to ?? kind,
    href: href(["calls", kind, ...(to ? [to] : [])], { ...query, key: kind === name ? query.key : undefined }),
    isCurrent: kind === name && to === method,
  });
  return (
    <Loaded from={kinds}>
      {(all) => {
        const groups = [
          ...all.map((k) => ({ title: k.name, links: (k.methods ?? []).map((m) => linkTo(k.name, m.name)) })),
          { title: "Sagas", links: all.filter((k) => k.data).map((k) => linkTo(k.name)) },
        ];
        const kind = all.find((k) => k.name === name);
        const form = method ? kind?.methods?.find((m) => m.name === method)?.args : kind?.data;
        const hint = groups.some((g) => g.links.length > 0) ? "Choose a method or a saga." : "The application has no methods or sagas.";
        return (
          <WithSidebar label="Find a method" groups={groups}>
            {kind && form ? (
              <Call
                key={href(path)}
                kind={kind}
                method={method}
                form={form}
                query={query}
                at={(more) => href(path, { ...query, ...more })}
              />
            ) : (
              <Empty>{name ? "There is no such method or saga." : hint}</Empty>
            )}
          </WithSidebar>
        );
      }}
    </Loaded>
  );
}

interface CallProps {
  kind: Kind;
  /** The method's name, or undefined for a saga. */
  method: string | undefined;
  form: Form;
  query: Query;
  at: (changes: Query) => string;
}

interface Outcome extends Answer {
  key: string;
  error?: Failure;
  milliseconds: number;
}

function Call({ kind, method, form, query, at }: CallProps) {
  const { fields, read } = useFields(form);
  const [key, setKey] = useState(query.key ?? "");
  const [user, setUser] = useState<User>({ name: query.as ?? "", email: query.email ?? "", roles: query.roles ?? "" });
  const [outcome, setOutcome] = useState<Outcome | "pending">();
  useEffect(() => setKey(query.key ?? ""), [query.key]);

  const call = (body: Json): Promise<Answer> => {
    if (isUnderDev && user.name) return callAs(user, kind.name, key, method, body);
    if (method) return post("api/call", { kind: kind.name, key, method, args: body });
    return post("api/run", { kind: kind.name, key, action: "start", data: body });
  };
  const submit = async () => {
    go(at({ key, as: user.name || undefined, email: user.email || undefined, roles: user.roles || undefined }), true);
    setOutcome("pending");
    const start = performance.now();
    let answer;
    try {
      answer = await call(read());
    } catch (error) {
      answer = { error: failureOf(error) };
    }
    setOutcome({ ...answer, key, milliseconds: performance.now() - start });
  };
  return (
    <>
      <div class="bar">
        <h1>{method ? `${kind.name}.${method}` : kind.name}</h1>
      </div>
      <div class="call">
        <form
          class="card"
          onSubmit={(e) => {
            e.preventDefault();
            if (outcome !== "pending") void submit();
          }}
        >
          {isUnderDev && <UserFields user={user} onChange={setUser} onUse={setKey} />}
          <KeyField label={method ? "The grain's key" : "The run's id"} form={kind.key ?? "string"} value={key} onChange={setKey} />
          {fields}
          <button type="submit" class="primary" aria-disabled={outcome === "pending"}>
            {method ? "Call" : "Start"}
          </button>{" "}
          <small>{isUnderDev && user.name ? `The rules apply to ${user.name}.` : "You act as the administrator, so no rules apply."}</small>
        </form>
        <div class="card" aria-live="polite">
          {typeof outcome === "object" ? (
            <Result kind={kind} outcome={outcome} />
          ) : (
            <Empty>{outcome ? "Waiting…" : "The result shows here."}</Empty>
          )}
        </div>
      </div>
    </>
  );
}

function Result({ kind, outcome: { key, result, isCut, error, milliseconds } }: { kind: Kind; outcome: Outcome }) {
  const isSaga = kind.is === "saga";
  return (
    <>
      <h2>
        <span class={`badge ${error ? "critical" : "good"}`}>{error ? "Failed" : isSaga ? "Started" : "Succeeded"}</span>{" "}
        <small>after {Math.ceil(milliseconds).toLocaleString("en")} ms</small>
      </h2>
      <Problem error={error} />
      {error?.status === 403 && <a href={href(["requests"], { failed: "1" })}>See which rule has denied it</a>}
      {result !== undefined && <Code value={result} />}
      {isCut && <p class="dim">These are only the first elements.</p>}
      {!error && (
        <p>
          {isSaga ? (
            <a href={href(["background"], { kind: kind.name, key })}>Follow the run</a>
          ) : (
            <a href={href(["data", kind.name], { key })}>See what the grain stores</a>
          )}
        </p>
      )}
    </>
  );
}

function UserFields({ user, onChange, onUse }: { user: User; onChange: (user: User) => void; onUse: (principal: string) => void }) {
  // Asking for the principal signs the user in, which may create an account. It therefore waits until the name is complete.
  const [complete, setComplete] = useState(user);
  const [found, setFound] = useState<{ name: string; principal: string | undefined }>();
  useEffect(() => {
    if (complete.name) void principalOf(complete).then((principal) => setFound({ name: complete.name, principal }));
  }, [complete]);
  const principal = found?.name === user.name ? found.principal : undefined;
  const input = (name: keyof User, label: string, placeholder: string) => (
    <div class="field grow">
      <label>
        <span>{label}</span>
        <input
          name={`(${name})`}
          placeholder={placeholder}
          value={user[name]}
          onInput={(e) => onChange({ ...user, [name]: e.currentTarget.value })}
          onBlur={() => setComplete(user)}
        />
      </label>
    </div>
  );
  return (
    <div class="user">
      {input("name", "Call as user", "Any name")}
      {input("email", "E-mail address", "None")}
      {input("roles", "Roles", "None")}
      <p class="dim hint">
        {principal ? (
          <>
            The principal is <code>{principal}</code>.{" "}
            <button type="button" class="link" onClick={() => onUse(principal)}>
              Use it as the key
            </button>
          </>
        ) : (
          "With a name, the call goes through the application's API."
        )}
      </p>
    </div>
  );
}
