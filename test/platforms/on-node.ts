// Runs a command on an older Node version: on-node.ts MAJOR COMMAND... It needs Linux.
import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { delimiter } from 'node:path';
import { nodeDirectory } from './node-binary.ts';

const VERSIONS: Record<string, string> = { 20: '20.20.2', 24: '24.24.1' };

const [major = '', ...command] = process.argv.slice(2);
const version = VERSIONS[major];
assert(version, `Unknown Node version "${major}". Use ${Object.keys(VERSIONS).join(' or ')}.`);
const env = {
  ...process.env,
  PATH: `${await nodeDirectory(process.arch, version)}${delimiter}${process.env['PATH']}`,
};

const script = 'node --version && exec "$@"';
const { status } = spawnSync('sh', ['-c', script, 'sh', ...command], { env, stdio: 'inherit' });
process.exit(status ?? 1);
