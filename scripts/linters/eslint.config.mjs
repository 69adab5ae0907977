// eslint.config.mjs - ESLint's recommended rules, for scripts/lint-new.

import js from '@eslint/js';
import globals from 'globals';

export default [
    js.configs.recommended,
    {languageOptions: {globals: globals.browser}},
    // A test runs in Node.js, and sends some of its functions to a browser.
    {files: ['tests/**', 'examples/**', 'scripts/**'], languageOptions: {globals: globals.node}},
];
