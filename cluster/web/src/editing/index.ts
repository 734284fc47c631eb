export type { ListRef, MovableListRef, Splice, TextRef } from "../sequences.js";
export type { Cause } from "./document.js";
export { together } from "./group.js";
export { type Item, openList, type SharedList, type SharedMovableList } from "./list.js";
export type { Cursor, EditOptions, OpenOptions, Watcher } from "./shared.js";
export { openText, type SharedText } from "./text.js";
