// `npm run test:node-24` runs `npm test`, with any further arguments, on the Dockerfile's Node version. It needs Linux.
import { spawnSync } from 'node:child_process';
import { delimiter } from 'node:path';
import { nodeDirectory } from './node-binary.ts';

const PATH = `${await nodeDirectory(process.arch, '24.24.0')}${delimiter}${process.env['PATH']}`;
const script = 'node --version && exec npm test -- "$@"';
const { status } = spawnSync('sh', ['-c', script, 'sh', ...process.argv.slice(2)], {
  env: { ...process.env, PATH },
  stdio: 'inherit',
});
process.exit(status ?? 1);
