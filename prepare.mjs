// npm's `prepare` script: builds dist/ for `npm pack`, for an install from a git URL, and after `npm ci`.
// Do not set `ignore-scripts` in .npmrc: npm would skip this script and pack a package without code.
import './src/check-node.cjs';
import { execSync } from 'node:child_process';
import { existsSync, rmSync } from 'node:fs';

const isPacking = ['pack', 'publish'].includes(process.env.npm_command);
const isInstalled = (name) => existsSync(`node_modules/${name}/package.json`);

/** Overrides flags inherited from the calling npm, and keeps stdout clean for `npm pack --json`. */
function npm(command) {
  execSync(`npm ${command} --global=false --location=project --prefix=. --dry-run=false`, {
    stdio: ['ignore', 2, 2],
  });
}

// For `npm install -g <git URL>`, npm passes --global on to the install that it runs in its temporary clone (marked
// by _PACOTE_NO_PREPARE_). That replaces the package being installed with a link to the clone, which npm then deletes.
const { _PACOTE_NO_PREPARE_, npm_config_global, npm_config_install_links } = process.env;
if (_PACOTE_NO_PREPARE_ && npm_config_global === 'true' && npm_config_install_links !== 'true') {
  console.error(
    'A global install from a git URL needs --install-links: npm install -g --install-links <URL>',
  );
  process.exit(1);
}

if (!isInstalled('typescript') || !isInstalled('esbuild')) {
  // `npm ci --omit=dev` in a checkout asks for the runtime dependencies only.
  if (!isPacking && isInstalled('classic-level')) process.exit(0);
  npm('ci --include=dev --include=optional --ignore-scripts');
}
// An incremental build keeps the output of deleted source files.
if (isPacking) rmSync('dist', { recursive: true, force: true });
npm('run build');
