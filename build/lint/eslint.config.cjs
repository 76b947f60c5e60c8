// CommonJS, because only `require` finds the modules in the cache through NODE_PATH.
const js = require("@eslint/js");
const globals = require("globals");

const browserModules = "crates/console/assets/*.{js,mjs}";

module.exports = [
  {
    // The last pattern is for scripts without an extension.
    files: ["**/*.{js,cjs,mjs}", "**/!(*.*)"],
    rules: { ...js.configs.recommended.rules, "max-len": ["error", 120] },
  },
  { ignores: [browserModules], languageOptions: { globals: globals.node } },
  // The console's tests run in Node, and hand functions to the browser.
  { files: [browserModules, "tests/features/console/**/*.{js,cjs,mjs}"], languageOptions: { globals: globals.browser } },
];
