// An application from martinelli new has these two files in its own directory.
export * from "../../../codegen/martinelli/template/web/Header.js";
export * from "../../../codegen/martinelli/template/web/parts.js";
