export { type Caret, type CaretOptions, sharedCarets } from "./carets.js";
export { sharedText } from "./text.js";
