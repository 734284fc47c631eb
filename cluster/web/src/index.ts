// The main entry point, `@martinelli/client`: the browser's and Node.js's client of a cluster. It only exports.
//
// A request goes from calls.ts through retry.ts to http.ts or socket.ts. Watches and writes of variables go through a Store
// (store.ts): thin.ts, or offline/ with an edge node in the browser. Generated code builds on schema.ts.

export { createHttpClient, type HttpClient, type Outcome, type SagaRun, type SagaStatus } from "./calls.js";
export { type Client, type ClientOptions, createClient } from "./client.js";
export type { Fields } from "./codec.js";
export { type Fate, MartinelliError, messageOf } from "./errors.js";
export type { HttpOptions } from "./http.js";
export { local, type LocalOptions, type LocalPagedRef, type LocalQueryRef, type Origin } from "./local.js";
export { type Condition, from, fromOrdered, type OrderField, type OrderOptions, type Query } from "./query.js";
export { readYourWrites, type ReadYourWritesOptions, type SessionTokens } from "./read-your-writes.js";
export type { CallOptions } from "./retry.js";
export type { Family, GrainRef, ObserverRef, SagaRef, StreamRef } from "./schema.js";
export type { Connection } from "./socket.js";
export type { ObserveOptions, StreamEvent, SubscribeOptions } from "./subscriptions.js";
export type { LiveRef, Page, PagedRef, PageOptions, QueryRef, Rows, VariableRef } from "./variables.js";
