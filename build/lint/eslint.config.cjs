// CommonJS, because only `require` finds the modules in the cache through NODE_PATH.
const js = require("@eslint/js");
const globals = require("globals");

module.exports = [
  {
    // The last pattern is for scripts without an extension.
    files: ["**/*.{js,cjs,mjs}", "**/!(*.*)"],
    languageOptions: { globals: globals.node },
    rules: { ...js.configs.recommended.rules, "max-len": ["error", 120] },
  },
];
