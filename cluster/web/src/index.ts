export { createHttpClient, type HttpClient, type Outcome, type SagaRun, type SagaStatus } from "./calls.js";
export { type Client, type ClientOptions, createClient } from "./client.js";
export { type Fate, MartinelliError } from "./errors.js";
export type { HttpOptions } from "./http.js";
export type { CallOptions } from "./retry.js";
export type { Family, GrainRef, ObserverRef, SagaRef, StreamRef } from "./schema.js";
export type { Connection } from "./socket.js";
export type { ObserveOptions, StreamEvent, SubscribeOptions } from "./subscriptions.js";
export type { LiveRef, Page, PageOptions, QueryRef, VariableRef } from "./variables.js";
