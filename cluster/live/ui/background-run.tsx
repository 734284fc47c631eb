// One run of a saga.

import { useState } from "preact/hooks";
import { type Json, type Kind, post, useConfig, usePoll } from "./api";
import { Dialog, KeyText, Loaded } from "./parts";
import { url } from "./router";
import { moment } from "./units";
import { Value } from "./values";
import { Repair, type Send, Signal } from "./background-repair";
import { count, every, here, Phase, sagaName, type Status, waitOf } from "./background-status";

export interface Stored {
  done?: string[];
  failed?: string;
  data: Json;
  signals?: Record<string, Json>;
  rounds?: Record<string, number>;
  parent?: { saga: string; run: string };
}

interface Details {
  status: Status;
  steps?: string[];
  record: { value?: Stored; problem?: string; tag: string };
}

const confirmations = {
  resume: {
    title: "Retry now",
    text: "The run tries its present step again, without waiting for the next retry. A step that is scheduled for later keeps its time.",
  },
  cancel: { title: "Cancel run", text: "The run fails, and the steps that it has made are compensated. You cannot undo this." },
  abandon: {
    title: "Abandon run",
    text: "The run ends at once, without further steps or compensations. What it has done so far stays in effect, and is left for you to clean up. You cannot undo this.",
  },
};

type Action = keyof typeof confirmations | "repair" | "signal";

export function Run({ saga, id }: { saga: Kind; id: string }) {
  const run = usePoll<Details>(url("api/run", { kind: saga.name, key: id }), every);
  return (
    <div id="run">
      <p class="crumbs">
        <a href={here({ kind: saga.name })}>← Runs of {sagaName(saga.name)}</a>
      </p>
      <Loaded from={run}>
        {({ status, steps, record: { value, problem, tag } }) => (
          <>
            <div class="bar">
              <h1>
                <KeyText text={id} />
              </h1>
              <Phase status={status} />
            </div>
            <Actions saga={saga} status={status} stored={value} tag={tag} onDone={run.reload} />
            {status.cause && <p class="notice warning">Cause: {status.cause}</p>}
            {status.uncompensated && <p class="notice critical">These steps were not compensated: {status.uncompensated.join(", ")}.</p>}
            {problem && <p class="notice critical">The data cannot be shown: {problem}</p>}
            <div class="columns">
              <section class="card">
                <h2>
                  Steps <small>version {status.version}</small>
                </h2>
                <Timeline status={status} steps={steps} stored={value} />
              </section>
              {value && <Contents stored={value} hasEnded={status.ended !== undefined} />}
            </div>
          </>
        )}
      </Loaded>
    </div>
  );
}

interface ActionsProps {
  saga: Kind;
  status: Status;
  stored: Stored | undefined;
  tag: string;
  onDone: () => void;
}

function Actions({ saga, status, stored, tag, onDone }: ActionsProps) {
  const [open, setOpen] = useState<Action>();
  if (!useConfig().changes || (status.ended && !open)) return null;
  const send: Send = (more) => post("api/run", { kind: saga.name, key: status.id, action: open, ...more }).finally(onDone);
  const common = { saga, send, onClose: () => setOpen(undefined) };
  const button = (action: Action, title: string, style?: string) => (
    <button name={action} class={style} onClick={() => setOpen(action)}>
      {title}
    </button>
  );
  const isRunning = status.phase === "running";
  return (
    <div class="bar">
      {status.paused && stored && button("repair", "Repair", "primary")}
      {(status.stuck || status.waits_for === "retry" || status.waits_for === "time") && button("resume", "Retry now")}
      {isRunning && Object.keys(saga.signals ?? {}).length > 0 && button("signal", "Send signal")}
      {isRunning && !status.reached_pivot && button("cancel", "Cancel", "danger")}
      {button("abandon", "Abandon", "danger")}
      {open === "repair" ? (
        stored && <Repair {...common} stored={stored} tag={tag} />
      ) : open === "signal" ? (
        <Signal {...common} sent={Object.keys(stored?.signals ?? {})} />
      ) : (
        open && (
          <Dialog
            title={confirmations[open].title}
            action={confirmations[open].title}
            isDangerous={open !== "resume"}
            onSubmit={() => send({})}
            onClose={common.onClose}
          >
            {confirmations[open].text}
          </Dialog>
        )
      )}
    </div>
  );
}

function Timeline({ status: s, steps, stored }: { status: Status; steps: string[] | undefined; stored: Stored | undefined }) {
  const { done = [], failed, rounds = {} } = stored ?? {};
  // A build that lacks the run's version knows only the steps that the run has come to.
  const names = [...new Set([...(steps ?? []), ...done, failed, s.step])].filter((name) => name !== undefined);
  const isUndoing = s.phase === "compensating";

  function stateOf(name: string): [tone: string, text: string] {
    if (name === s.step && isUndoing)
      return [s.stuck ? "critical" : "warning", name === failed ? "failed, being compensated" : "being compensated"];
    if (name === s.step) return s.paused ? ["critical", "failed"] : [s.stuck ? "critical" : s.tries ? "warning" : "active", "present step"];
    if (name === failed) return ["critical", "failed"];
    if (done.includes(name) || s.phase === "completed") return ["good", "done"];
    // A run that has ended no longer lists its steps.
    if (failed !== undefined && names.indexOf(name) < names.indexOf(failed)) return ["good", "done"];
    return ["ahead", s.phase === "running" ? "to come" : "not reached"];
  }

  const facts = [
    waitOf(s) && `It waits for ${waitOf(s) ?? ""}${s.wakes ? `, until ${moment(s.wakes)}` : ""}.`,
    s.tries && `${count(s.tries, "attempt")} failed.`,
    s.children && `Children that are running: ${s.children}.`,
  ];
  return (
    <ol class="timeline">
      <li class="note">
        Started <small>{moment(s.started)}</small>
      </li>
      {names.map((name) => {
        const [tone, text] = stateOf(name);
        const round = name === s.step ? s.round : Object.hasOwn(rounds, name) && rounds[name];
        return (
          <li key={name} class={tone} aria-current={name === s.step ? "step" : undefined}>
            <b>{name}</b> <small>{round ? `${text}, round ${round}` : text}</small>
            {name === s.step && <p>{facts.filter(Boolean).join(" ")}</p>}
            {name === s.step && s.problem && <p class="notice">{s.problem}</p>}
          </li>
        );
      })}
      {s.ended && (
        <li class="note">
          Ended <small>{moment(s.ended)}</small>
        </li>
      )}
    </ol>
  );
}

function Contents({ stored: { data, signals, parent }, hasEnded }: { stored: Stored; hasEnded: boolean }) {
  return (
    <section class="card contents">
      <h2>Data</h2>
      <Value value={data} />
      <h2>Signals</h2>
      {!signals ? <p class="none">None has arrived.</p> : hasEnded ? Object.keys(signals).join(", ") : <Value value={signals} />}
      {parent && (
        <>
          <h2>Parent</h2>
          <a href={here({ kind: `saga:${parent.saga}`, key: parent.run })}>{`${parent.saga}: ${parent.run}`}</a>
        </>
      )}
    </section>
  );
}
