// Runs the command in its arguments on the Dockerfile's Node version. It needs Linux.
import { spawnSync } from 'node:child_process';
import { delimiter, join } from 'node:path';
import { OWN_PROGRAM } from '../helpers/hub-process.ts';
import { cacheDirectory } from '../interop/cache.ts';
import { nodeDirectory } from './node-binary.ts';

const env = {
  ...process.env,
  POLYLOG_INSTALLED_NODE: process.execPath,
  PATH: `${await nodeDirectory(process.arch, '24.24.0')}${delimiter}${process.env['PATH']}`,
  // Compiling the bundle takes half of a short command's time.
  NODE_COMPILE_CACHE: join(cacheDirectory, 'compiled'),
};
// Fills the cache. `polylog start` cannot, because it changes V8 flags, and V8 rejects code cached under other flags.
spawnSync('node', [OWN_PROGRAM, 'check'], { env, timeout: 60_000 });

const script = 'node --version && exec "$@"';
const { status } = spawnSync('sh', ['-c', script, 'sh', ...process.argv.slice(2)], { env, stdio: 'inherit' });
process.exit(status ?? 1);
