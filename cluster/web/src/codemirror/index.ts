// The entry point `@martinelli/client/codemirror`: extensions that bind a CodeMirror editor to a shared text (editing/).

export { type Caret, type CaretOptions, sharedCarets } from "./carets.js";
export { sharedText } from "./text.js";
