// ESLint's recommended rules. Packages are found through NODE_PATH, which .ci/lint/run sets.
'use strict';

const js = require('@eslint/js');
const globals = require('globals');

module.exports = [
  js.configs.recommended,
  // Pages run in a browser; tests run in Node.js and send functions to one.
  { files: ['master/**'], languageOptions: { globals: globals.browser } },
  { ignores: ['master/**'], languageOptions: { globals: { ...globals.node, ...globals.browser } } },
];
