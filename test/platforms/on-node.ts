// Runs a command on another Node version: on-node.ts MAJOR COMMAND... It needs Linux.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { delimiter, join } from 'node:path';
import { OWN_PROGRAM } from '../helpers/hub-process.ts';
import { cacheDirectory } from '../interop/cache.ts';
import { nodeDirectory } from './node-binary.ts';

/** The Dockerfile uses Node 24. */
const VERSIONS: Record<string, string> = { 24: '24.24.0', 26: '26.15.1' };

const [major = '', ...command] = process.argv.slice(2);
const version = VERSIONS[major];
assert(version, `Unknown Node version "${major}". Use ${Object.keys(VERSIONS).join(' or ')}.`);
const env = {
  ...process.env,
  POLYLOG_INSTALLED_NODE: process.execPath,
  PATH: `${await nodeDirectory(process.arch, version)}${delimiter}${process.env['PATH']}`,
  // Compiling the bundle takes half of a short command's time.
  NODE_COMPILE_CACHE: join(cacheDirectory, 'compiled'),
};
// Fills the cache. `polylog start` cannot, because it changes V8 flags, and V8 rejects code cached under other flags.
spawnSync('node', [OWN_PROGRAM, 'check'], { env, timeout: 60_000 });

const script = 'node --version && exec "$@"';
const { status } = spawnSync('sh', ['-c', script, 'sh', ...command], { env, stdio: 'inherit' });
process.exit(status ?? 1);
