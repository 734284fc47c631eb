// Does for Yjs or Loro what ../replay does for crdt.Text: node replay.js yjs|loro-crdt SCRIPT
import { readFileSync } from "node:fs";

const [name, file] = process.argv.slice(2);
const library = await import(name);
const script = JSON.parse(readFileSync(file, "utf8"));

const peer = {
  yjs: {
    create: () => new library.Doc(),
    transact: (doc, change) => doc.transact(change),
    save: (doc) => library.encodeStateAsUpdateV2(doc),
    load: (doc, saved) => library.applyUpdateV2(doc, saved),
  },
  "loro-crdt": {
    create: () => new library.LoroDoc(),
    transact(doc, change) {
      change();
      doc.commit();
    },
    save: (doc) => doc.export({ mode: "shallow-snapshot", frontiers: doc.oplogFrontiers() }),
    load: (doc, saved) => doc.import(saved),
  },
}[name];

function timed(work) {
  const began = performance.now();
  return [work(), Math.round((performance.now() - began) * 1e6)];
}

function apply(transactions) {
  const doc = peer.create();
  const text = doc.getText("text");
  let i = 0;
  for (const end of script.Ends.slice(0, transactions)) {
    peer.transact(doc, () => {
      for (; i < end; i++) {
        if (script.Delete[i]) text.delete(script.At[i], script.Delete[i]);
        if (script.Insert[i]) text.insert(script.At[i], script.Insert[i]);
      }
    });
  }
  return [doc, text.toString()];
}

function load(saved) {
  const doc = peer.create();
  peer.load(doc, saved);
  const text = doc.getText("text");
  peer.transact(doc, () => text.insert(0, "x"));
  return text.toString();
}

apply(script.WarmUp);
const [[doc, applied], Apply] = timed(() => apply(script.Ends.length));
const saved = peer.save(doc);
const loads = Array.from({ length: script.Loads }, () => timed(() => load(saved)));
const Right = applied === script.Final && loads.every(([text]) => text === "x" + script.Final);
console.log(JSON.stringify({ Apply, Loads: loads.map(([, time]) => time), Saved: saved.length, Right }));
