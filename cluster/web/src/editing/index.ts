// The entry point `@martinelli/client/editing`: texts and lists that several users edit at once, with a replica in the page.
//
// `openText` and `openList` return handles (text.ts, list.ts, shared.ts). Behind them is one Document (document.ts) for each variable.
// It has the replica (replica.ts), receives deltas (feed.ts), saves edits (outbox.ts) and keeps what undo needs (history.ts).

export type { ListRef, MovableListRef, Splice, TextRef } from "../sequences.js";
export type { Cause } from "./document.js";
export { together } from "./group.js";
export { type Item, openList, type SharedList, type SharedMovableList } from "./list.js";
export type { Cursor, EditOptions, OpenOptions, Watcher } from "./shared.js";
export { openText, type SharedText } from "./text.js";
