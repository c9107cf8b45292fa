// Collects the public names of this checkout, which must be built.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ERROR_STATUS } from '../../src/admin/http/errors.ts';
import { EVENTS } from '../../src/logging/events.ts';
import { DETAILED_METRICS, METRICS, PREFIX } from '../../src/metrics/definitions.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { commandOutput, commandsAndFlags, runCommand } from './command-line.ts';
import { declaredTypes } from './declared-types.ts';
import type { EntryPoints } from './entry-points.ts';
import { type Edge, listGraph, type NameGraph } from './name-graph.ts';
import { runtimeMembers } from './runtime-members.ts';
import { configKeys, routes } from './schema-names.ts';

export type Surface = Readonly<Record<string, NameGraph>>;

export const CHECKOUT = join(import.meta.dirname, '..', '..');

export const SNAPSHOT_PATH = join(import.meta.dirname, '..', 'fixtures', 'surface.json');

export const readSnapshot = (): Surface => JSON.parse(readFileSync(SNAPSHOT_PATH, 'utf8'));

const HUB_CONFIG = `
[topics]
state_partitions = 1
[kafka]
group_initial_rebalance_delay = "0s"
[[mapping]]
match = "site/{site}/#"
topic = "site-{site}"
`;

/** Labels whose values are fixed words that dashboards select by. */
const ENUMERATED_LABELS = ['direction', 'protocol', 'reason', 'result', 'sink', 'source', 'state', 'use'];

export async function collectSurface(entryPoints: EntryPoints): Promise<Surface> {
  const directory = temporaryDirectory();
  const hub = await startHubProcess(directory.path, HUB_CONFIG);
  const get = async (path: string) => (await fetch(hub.adminUrl + path)).text();
  try {
    const { bin, exports } = JSON.parse(readFileSync(join(CHECKOUT, 'package.json'), 'utf8'));
    return {
      'package entries': listGraph([
        ['bin', Object.keys(bin)],
        ['exports', Object.keys(exports)],
      ]),
      'declared types': declaredTypes(CHECKOUT, directory.path),
      'runtime members': await runtimeMembers(entryPoints, join(directory.path, 'embedded')),
      'commands and flags': await commandsAndFlags(directory.path),
      // Also creates the topic and the traffic that the later sections read.
      'command output': await commandOutput(hub, directory.path),
      'config keys': configKeys(await runCommand('check --schema', directory.path)),
      'topic configs': listGraph(
        JSON.parse(await get('/api/v1/topics/plant')).config.map(({ name }: { name: string }) => [name]),
      ),
      routes: routes(await get('/api/v1/openapi.json')),
      'HTTP error codes': listGraph(
        Object.entries(ERROR_STATUS).map(([code, status]) => [`${status} ${code}`]),
      ),
      'defined metrics': listGraph(
        Object.entries({ ...METRICS, ...DETAILED_METRICS }).map(([name, { type, labels }]) => [
          `${type} ${PREFIX}${name}`,
          labels,
        ]),
      ),
      'scraped metrics': scrapedMetrics(
        `${await get('/metrics')}\n${await get('/metrics/detailed?topic=plant')}`,
      ),
      'log events': listGraph(
        Object.entries(EVENTS).map(([logger, events]) => [logger, Object.keys(events)]),
      ),
    };
  } finally {
    await hub.stop();
    directory.remove();
  }
}

/** The process metrics that exist on every platform and immediately after start-up. */
function scrapedMetrics(text: string): NameGraph {
  const samples = text.matchAll(/^((?:polylog|process_(?:cpu|resident|start)|nodejs_heap)_\w+)(.*)$/gm);
  // The forecast exists only while the machine's disk is filling up. The defined metrics pin its name.
  const stable = [...samples].filter(([, name]) => name !== `${PREFIX}disk_full_in_seconds`);
  return listGraph(
    stable.map(
      ([, name, labels]): Edge<string[]> => [
        name!,
        [...labels!.matchAll(/(\w+)="([^"]*)"/g)].map(([, label, value]) =>
          ENUMERATED_LABELS.includes(label!) ? `${label}=${value}` : label!,
        ),
      ],
    ),
  );
}
