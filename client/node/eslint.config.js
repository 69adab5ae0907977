// The strict rules of typescript-eslint. `check` runs ESLint at the top of the checkout.

import js from "@eslint/js";
import { defineConfig } from "eslint/config";
import ts from "typescript-eslint";

export default defineConfig(js.configs.recommended, ts.configs.strictTypeChecked, {
  languageOptions: { parserOptions: { project: `${import.meta.dirname}/tsconfig.json` } },
  rules: {
    "@typescript-eslint/no-confusing-void-expression": "off",
    "@typescript-eslint/no-non-null-assertion": "off", // It follows an index that is in range.
    "@typescript-eslint/restrict-template-expressions": ["error", { allowNumber: true }],
    "@typescript-eslint/no-floating-promises": [
      "error",
      { allowForKnownSafeCalls: [{ from: "package", package: "node:test", name: "test" }] },
    ],
    // A getter can change between two checks, and the reason of a signal can be any value.
    "@typescript-eslint/no-unnecessary-condition": "off",
    "@typescript-eslint/only-throw-error": [
      "error",
      { allowThrowingAny: true, allowThrowingUnknown: true },
    ],
  },
});
