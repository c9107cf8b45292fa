// Installs the pinned controllers into node_modules/.cache.
import { join } from 'node:path';
import { run } from '../../helpers/child.ts';
import { cacheDirectory, ensureCached } from '../../interop/cache.ts';

const FETCH = { timeoutMs: 900_000 };
const PYTHON = 'python=3.14.8';
/** The others are requirements of the modules that its MQTT and Tasmota integrations import. */
const HOME_ASSISTANT = [
  'homeassistant==2027.1.0',
  'paho-mqtt==2.1.0',
  'HATasmota==0.11.0',
  'aiogithubapi==26.0.0',
  'aiohasupervisor==0.12.0',
  'PyTurboJPEG==1.8.3',
  'numpy==2.3.2',
];
const ESPHOME = ['esphome==2026.12.4'];
const NODE_RED = 'node-red@5.0.12';

/** A command that runs a Python module, which may use only loopback addresses. */
export type PythonCommand = readonly [interpreter: string, ...args: string[]];

export const installHomeAssistant = () => installPython(HOME_ASSISTANT, 'home_assistant');
export const installEsphome = () => installPython(ESPHOME, 'esphome');

async function installPython(packages: readonly string[], module: string): Promise<PythonCommand> {
  const directory = join(cacheDirectory, packages[0]!.replace('==', '-'));
  await ensureCached(directory, async (partial) => {
    const prefix = join(partial, 'prefix');
    const channel = ['--override-channels', '-c', 'conda-forge'];
    await run('micromamba', ['create', '-y', '-p', prefix, ...channel, PYTHON, 'pip'], FETCH);
    await run(join(prefix, 'bin/python'), ['-m', 'pip', 'install', '--no-compile', ...packages], FETCH);
    return undefined;
  });
  return [join(directory, 'prefix/bin/python'), '-u', programFile('loopback_only.py'), module];
}

/** Returns the path of Node-RED's command. */
export async function installNodeRed(): Promise<string> {
  const directory = join(cacheDirectory, NODE_RED.replace('@', '-'));
  await ensureCached(directory, async (partial) => {
    await run('npm', ['install', '--prefix', partial, '--ignore-scripts', '--no-audit', NODE_RED], FETCH);
    return undefined;
  });
  return join(directory, 'node_modules/node-red/red.js');
}

const programFile = (name: string) => join(import.meta.dirname, '../programs', name);
