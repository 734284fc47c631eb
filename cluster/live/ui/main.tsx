// The shell of the dashboard. Run make dashboard after a change to any file here.

import "./style.css";
import { render } from "preact";
import { useEffect } from "preact/hooks";
import { type Config, noSettings, Settings, usePoll } from "./api";
import { Background } from "./background";
import { Calls } from "./calls";
import { Data } from "./data";
import { Overview } from "./overview";
import { Empty, Loaded, Tabs } from "./parts";
import { Requests } from "./requests";
import { useRoute } from "./router";
import { Account, Staff } from "./staff";

const views = [
  { name: "", title: "Overview", View: Overview },
  { name: "data", title: "Data", View: Data },
  { name: "calls", title: "Calls", View: Calls },
  { name: "requests", title: "Requests", View: Requests },
  { name: "background", title: "Background work", View: Background },
];

function App() {
  const [name = ""] = useRoute().path;
  const view = views.find((v) => v.name === name);
  const polled = usePoll<Config>("api/config");
  const config = polled.error?.status === 404 ? { ...polled, data: noSettings, error: undefined } : polled;
  useEffect(() => {
    document.title = view ? `${view.title} · Martinelli` : "Martinelli";
  }, [view]);
  return (
    <>
      <header class="top">
        <strong>Martinelli</strong>
        <Tabs label="Views" tabs={views.map((v) => ({ title: v.title, href: `#/${v.name}`, isCurrent: v === view }))} />
        {config.data?.changes === false && <span class="badge">Read-only</span>}
        <Account />
      </header>
      <main>
        <Loaded from={config}>
          {(settings) => (
            <Settings.Provider value={settings}>{view ? <view.View /> : <Empty>There is no such view.</Empty>}</Settings.Provider>
          )}
        </Loaded>
      </main>
    </>
  );
}

render(
  <Staff>
    <App />
  </Staff>,
  document.body.appendChild(document.createElement("div")),
);
