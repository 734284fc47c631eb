// The view Background work. Its query has the kind of a saga and perhaps the key of a run, or the kind and the list of a group of
// reminders, or the method of a health warning, or the flag letters.

import { type Kind, useConfig, usePoll } from "./api";
import { Letters } from "./background-letters";
import { type Group, receiverOf, Reminders } from "./background-reminders";
import { Run } from "./background-run";
import { Runs } from "./background-runs";
import { here, sagaName } from "./background-status";
import { Empty, Loaded, Off, Problem } from "./parts";
import { useRoute } from "./router";
import { number } from "./units";

export function Background() {
  const { values } = useConfig();
  const kinds = usePoll<Kind[]>(values ? "api/kinds" : undefined);
  if (!values) return <Off setting="Values">This view shows the runs of sagas, reminders and dead letters.</Off>;
  return <Loaded from={kinds}>{(all) => <Work sagas={all.filter((k) => k.is === "saga")} />}</Loaded>;
}

function Work({ sagas }: { sagas: Kind[] }) {
  const { query } = useRoute();
  const groups = usePoll<Group[]>("api/reminders", 5000);
  const warned = groups.data?.filter((g) => `${receiverOf(g)}.${g.method}` === query.method) ?? [];
  const { kind = (query.letters ?? query.method) === undefined ? sagas[0]?.name : undefined, list, key } = query;
  const saga = sagas.find((s) => s.name === kind);
  const current = (is: boolean) => (is ? "page" : undefined);

  function contents() {
    if (query.method !== undefined)
      return (
        <Loaded from={groups}>
          {() =>
            warned.length === 0 ? (
              <Empty>None are pending.</Empty>
            ) : (
              warned.map((g) => <Reminders key={`${g.kind} ${g.list}`} kind={g.kind} list={g.list} group={g} />)
            )
          }
        </Loaded>
      );
    if (kind === undefined) return <Letters />;
    if (list !== undefined)
      return <Reminders kind={kind} list={list} group={groups.data?.find((g) => g.kind === kind && g.list === list)} />;
    if (!saga) return <Empty>This silo's build has no such saga.</Empty>;
    return key === undefined ? <Runs key={kind} saga={saga} /> : <Run key={`${kind} ${key}`} saga={saga} id={key} />;
  }

  return (
    <div id="background" class="split">
      <nav class="side" aria-label="Background work">
        <h2>Sagas</h2>
        {sagas.map((s) => (
          <a key={s.name} href={here({ kind: s.name })} aria-current={current(s === saga)}>
            {sagaName(s.name)}
          </a>
        ))}
        {sagas.length === 0 && <p class="none">None are declared.</p>}
        <h2>Reminders and durable calls</h2>
        <Problem error={groups.error} />
        {groups.data?.map((g) => (
          <a
            key={`${g.kind} ${g.list}`}
            href={here({ kind: g.kind, list: g.list })}
            aria-current={current(warned.includes(g) || (g.kind === kind && g.list === list))}
          >
            {g.kind}.{g.method} <small>{`${g.is}: ${number(g.count)}`}</small>
          </a>
        ))}
        {groups.data?.length === 0 && <p class="none">None are pending.</p>}
        <h2>Failed deliveries</h2>
        <a href={here({ letters: "1" })} aria-current={current(kind === undefined && query.method === undefined)}>
          Dead letters
        </a>
      </nav>
      <div>{contents()}</div>
    </div>
  );
}
