// The view Requests.

import { Fragment } from "preact";
import { useState } from "preact/hooks";
import { useConfig, usePoll } from "./api";
import { Loaded, Off, Search, Table } from "./parts";
import { type Gap, Gaps, Pause, useLast } from "./polling";
import { go, href, url, useRoute } from "./router";
import { moment, seconds } from "./units";

/** An activity.Request. */
interface Request {
  at: string;
  silo?: string;
  via?: string;
  op: string;
  kind?: string;
  key?: string;
  method?: string;
  principal?: string;
  seconds?: number;
  result: string;
  error?: string;
  rules?: string;
}

const maxShown = 200; // activity.Shown

const head = ["Time", "Result", "Entry point", "Principal", "Operation", "Kind", "Key", "Method", <th class="number">Duration</th>];

export const Requests = () =>
  useConfig().requests ? <Log /> : <Off setting="Requests">The request log shows the latest requests, and why any was denied.</Off>;

function Log() {
  const { search, failed } = useRoute().query;
  const [isPaused, setPaused] = useState(false);
  const address = url("api/requests", { search, failed });
  const [loaded, setLoaded] = useState<string>(); // While paused, another search still loads once.
  const polled = usePoll<{ requests: Request[]; gaps: Gap[] }>(isPaused && loaded === address ? undefined : address, 1000);
  if (polled.data && loaded !== address) setLoaded(address);
  const data = useLast(polled.data);
  return (
    <div id="requests">
      <div class="bar">
        <h1>Requests</h1>
      </div>
      <div class="bar">
        <Search
          label="Search by principal, key, method or error"
          value={search ?? ""}
          onSearch={(text) => go(href(["requests"], { search: text || undefined, failed }), true)}
        />
        <label class="toggle">
          <input
            type="checkbox"
            name="failed"
            checked={failed !== undefined}
            onChange={(e) => go(href(["requests"], { search, failed: e.currentTarget.checked ? "1" : undefined }), true)}
          />
          Failures only
        </label>
        <Pause isPaused={isPaused} onChange={setPaused} />
      </div>
      <Loaded from={{ ...polled, data }}>
        {({ requests, gaps }) => (
          <>
            <Gaps class="notice warning" gaps={gaps} what="This list lacks the requests of" />
            <Table
              head={head}
              empty={
                (search ?? failed)
                  ? "No request matches. Silos keep only their latest requests, in memory."
                  : "There have been no requests yet."
              }
            >
              {requests.map((r) => (
                <Entry key={`${r.at} ${r.silo ?? ""} ${r.op} ${r.key ?? ""}`} request={r} />
              ))}
            </Table>
            {requests.length >= maxShown && <p class="legend">These are the newest {requests.length}. Search to find older ones.</p>}
          </>
        )}
      </Loaded>
    </div>
  );
}

function Entry({ request: r }: { request: Request }) {
  const tone = r.result === "OK" ? "good" : r.result === "Denied" ? "warning" : r.op === "error" ? "note" : "critical";
  return (
    <>
      <tr>
        <td class="dim" title={`${moment(r.at)} on ${r.silo ?? "this silo"}`}>
          {new Date(r.at).toLocaleTimeString()}
        </td>
        <td>
          <span class={`badge ${tone}`}>{r.result}</span>
        </td>
        <td>{r.via}</td>
        <Filter text={r.principal} />
        <td>{r.op}</td>
        <Filter text={r.kind} />
        <Filter text={r.key} />
        <td>{r.method}</td>
        <td class="number">{r.via && seconds(r.seconds ?? 0)}</td>
      </tr>
      {(r.rules ?? r.error) && (
        <tr class="details">
          <td colSpan={head.length} class={tone}>
            {r.rules && <p class="rules">{r.rules}</p>}
            {r.error && (
              <p>
                <ErrorText text={r.error} />
              </p>
            )}
          </td>
        </tr>
      )}
    </>
  );
}

const Filter = ({ text }: { text: string | undefined }) => (
  <td class="cut" title={text}>
    {text && <a href={href(["requests"], { search: text })}>{text}</a>}
  </td>
);

/** Links each id of a concealed error to its whole text. */
function ErrorText({ text }: { text: string }) {
  const parts = text.split(/(?<=\[see )([\da-f]{16})(?= in the silo's log\])/);
  return (
    <>
      {parts.map((part, i) => (
        <Fragment key={i}>{i % 2 === 1 ? <a href={href(["requests"], { search: part })}>{part}</a> : part}</Fragment>
      ))}
    </>
  );
}
