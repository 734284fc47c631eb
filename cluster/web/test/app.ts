export * from "../../../integration/internal/web/grain_gen.js";
