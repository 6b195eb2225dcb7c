// The lint rules for the console's scripts and for these tests, which also run functions in the browser.
const globals = require('globals');

module.exports = [
  require('@eslint/js').configs.recommended,
  { languageOptions: { globals: globals.browser } },
  { files: ['tests/**'], languageOptions: { sourceType: 'commonjs', globals: { ...globals.node, crypto: 'off' } } },
];
