import js from "@eslint/js";
import hooks from "eslint-plugin-react-hooks";
import { defineConfig } from "eslint/config";
import ts from "typescript-eslint";

const all = {
  files: ["**/*.ts", "**/*.tsx"],
  extends: [js.configs.recommended, ts.configs.strictTypeChecked, hooks.configs.flat.recommended],
  languageOptions: { parserOptions: { project: "tsconfig.json", tsconfigRootDir: import.meta.dirname } },
  rules: {
    "@typescript-eslint/no-confusing-void-expression": ["error", { ignoreArrowShorthand: true }],
    "@typescript-eslint/restrict-template-expressions": ["error", { allowNumber: true }],
    "@typescript-eslint/no-floating-promises": [
      "error",
      { allowForKnownSafeCalls: [{ from: "package", package: "node:test", name: ["test", "suite", "describe", "it"] }] },
    ],
  },
};

const dashboard = { files: ["cluster/live/ui/*.{ts,tsx}"], languageOptions: { parserOptions: { project: "../live/ui/tsconfig.json" } } };

// These rules are for code that the React Compiler transforms. The client and the dashboard are not compiled by it, and use refs and
// mutable objects on purpose. The samples and the template keep the rules, because applications copy them.
const withoutCompiler = {
  files: ["cluster/**/*.{ts,tsx}"],
  rules: { "react-hooks/globals": "off", "react-hooks/immutability": "off", "react-hooks/refs": "off", "react-hooks/use-memo": "off" },
};

export default defineConfig(all, dashboard, withoutCompiler);
