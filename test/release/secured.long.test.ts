// Opens the data directory and the backup of a secured node that a release wrote.

import { mkdirSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, inject, onTestFinished, test, vi } from 'vitest';
import { run } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { mergeToml } from '../helpers/merge-toml.ts';
import { SinkEndpoint } from '../helpers/sink-endpoint.ts';
import { checkCustomerData, RELEASES_WITH_CUSTOMERS } from './customer-data.ts';
import { unpackFixture } from './data-archive.ts';
import { checkFeatureData, featureConfig, POOL_VOLUME } from './feature-data.ts';
import { checkFleetData, FLEET_CONFIG } from './fleet-data.ts';
import { awaitRestorePoint, backupTargetIn } from './restore-points.ts';
import { type Addresses, checkSecuredData, request } from './secured-data.ts';
import { CURRENT_PROGRAM, startSecuredNode } from './secured-deployments.ts';

// Each test runs up to three processes in turn.
vi.setConfig({ testTimeout: 90_000 });

const FIXTURES = [
  ['a killed node with records in its journal', 'secured'],
  ['a backup', 'backup'],
];

const polylog = (...args: string[]) => run(process.execPath, [CURRENT_PROGRAM, ...args]);

function unpack(release: string, fixture: string) {
  expect(inject('buildError')).toBe('');
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  unpackFixture(release, fixture, path);
  return { path, token: readFileSync(join(path, 'token'), 'utf8') };
}

test.each(FIXTURES)(
  'release a0536218: %s keeps its users, rules, quotas, records and sessions',
  async (_title, fixture) => {
    const { path, token } = unpack('a0536218', fixture);
    if (fixture === 'backup') await polylog('restore', join(path, 'hub.tar'), join(path, 'data'));
    const node = await startSecuredNode(CURRENT_PROGRAM, path);
    await checkSecuredData(node.addresses, token).finally(node.kill);
  },
);

/** Replaces the data directory and the pool volume in `path`. */
const restoredPaths = new Set<string>();

async function restore(path: string, ...source: string[]): Promise<void> {
  restoredPaths.add(path);
  const [data, pool] = [join(path, 'data'), join(path, POOL_VOLUME)];
  for (const directory of [data, pool]) rmSync(directory, { recursive: true, force: true });
  mkdirSync(pool);
  await polylog('restore', ...source, data, '--volume', `${POOL_VOLUME}=${pool}`);
}

async function checkNode(
  path: string,
  token: string,
  toml = '',
  checkMore?: (hub: Addresses) => Promise<void>,
) {
  const endpoint = await SinkEndpoint.start();
  endpoint.answer = () => 503;
  onTestFinished(() => endpoint.close());
  const node = await startSecuredNode(
    CURRENT_PROGRAM,
    path,
    mergeToml(featureConfig(endpoint.url, path), toml),
  );
  try {
    // In a fixture that is over a day old, the clock is not trusted until the date is confirmed.
    await request(node.addresses, '/api/v1/clock:accept', 'POST', {});
    await checkSecuredData(node.addresses, token);
    await checkFeatureData(node.addresses, endpoint, restoredPaths.has(path));
    await checkMore?.(node.addresses);
  } finally {
    await node.kill();
  }
  await polylog('log', 'verify', join(path, 'data'));
}

test.each(FIXTURES)(
  'release 9767107f: %s also keeps its pool volume, queues, delays, schemas and sinks',
  async (_title, fixture) => {
    const { path, token } = unpack('9767107f', fixture);
    if (fixture === 'backup') await restore(path, join(path, 'hub.tar'));
    await checkNode(path, token);
  },
);

describe.each([
  '20cf921e',
  '94673f31',
  '33eefbcc',
  'cc2b5241',
  '36d686c2',
  '02658e27',
  '9824508f',
  ...RELEASES_WITH_CUSTOMERS,
])(
  'release %s also keeps merged segments, last values, backlogs, messages in flight and wills',
  (release) => {
    async function checkFleet(hub: Addresses, isArchive = false): Promise<void> {
      await checkFleetData(hub);
      if (RELEASES_WITH_CUSTOMERS.includes(release)) await checkCustomerData(hub, { isArchive });
    }

    test('in a killed node, which goes on writing to its backup target', async () => {
      const { path, token } = unpack(release, 'secured');
      const target = backupTargetIn(path);
      await checkNode(path, token, FLEET_CONFIG + target.toml, async (hub) => {
        await checkFleet(hub);
        await awaitRestorePoint(hub);
      });
      await polylog('backups', 'verify', ...target.commandArguments);
    });

    test('in a backup archive', async () => {
      const { path, token } = unpack(release, 'backup');
      await restore(path, join(path, 'hub.tar'));
      await checkNode(path, token, FLEET_CONFIG, (hub) => checkFleet(hub, true));
    });

    test('in an encrypted restore point', async () => {
      const { path, token } = unpack(release, 'secured');
      await restore(path, ...backupTargetIn(path).commandArguments);
      await checkNode(path, token, FLEET_CONFIG, checkFleet);
    });
  },
);
