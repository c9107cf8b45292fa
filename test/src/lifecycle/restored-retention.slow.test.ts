// The first start after a restore, with a file that keeps less than the original hub's.
import { expect, it, onTestFinished } from 'vitest';
import { callApi } from '../../cluster/backups/workload.ts';
import { startHub } from '../../helpers/hub.ts';
import { polylog } from '../../helpers/volume-pool.ts';
import { HUB_TOML, newDirectory, succeed } from '../backup/points/fixture.ts';
import * as clusters from '../cluster/backup-fixture.ts';

const MONTH = '[topics.config]\n"retention.ms" = "30d"\n';
const REFUSAL = /topics\.config\.retention\.ms was 30d, and would be 7d.*--accept-shorter-retention/;

async function start(directory: string, toml = '', origin = {}) {
  const configOrigin = { kind: 'file', file: '/site/polylog.toml', ...origin };
  const hub = await startHub(directory, HUB_TOML + toml, { configOrigin });
  onTestFinished(() => hub.stop());
  return hub;
}

const startAndStop = async (...args: Parameters<typeof start>) => (await start(...args)).stop();

async function restored(flags = ''): Promise<string> {
  const original = await start(newDirectory(), MONTH);
  await callApi(original, 'POST /topics', {
    topic: 'audit',
    config: { 'retention.ms': `${365 * 86_400_000}` },
  });
  const directory = newDirectory();
  await polylog(original, `backup ${directory}/hub.tar`);
  await original.stop();
  await succeed(`restore hub.tar data ${flags}`.trim(), directory);
  return directory;
}

it('refuses a shorter retention until one start has succeeded', async () => {
  const directory = await restored();
  for (const origin of [{}, { kind: 'embedded' }, { file: '/other/polylog.toml', isFallback: true }])
    await expect(start(directory, '', origin)).rejects.toThrow(REFUSAL);
  const declared = (name: string) =>
    `${MONTH}[[topic]]\nname = "${name}"\nconfig = { "retention.ms" = "1d" }`;
  await expect(start(directory, declared('audit'))).rejects.toThrow(
    'topic.audit.config.retention.ms was 365d',
  );
  await startAndStop(directory, declared('new'));
  expect((await start(directory)).logged.join()).toContain('retention-shortened');
});

it('accepts the change by a flag of start or of restore', async () => {
  await startAndStop(await restored(), '', {
    file: '/other/polylog.toml',
    isFallback: true,
    acceptsShorterRetention: true,
  });
  await startAndStop(await restored('--accept-shorter-retention'));
});

it("exempts a trial, and compares with the original hub's retention once it has ended", async () => {
  const directory = await restored('--trial');
  await startAndStop(directory);
  await succeed('backups end-trial data', directory);
  await expect(start(directory)).rejects.toThrow(REFUSAL);
  await startAndStop(directory, MONTH);
});

it("compares with a cluster's retention, but not with the size limits of its nodes", async () => {
  const cluster = await clusters.open(['topics.config."retention.ms"=30d']);
  await polylog(cluster.node(1), `backup ${cluster.directory}/hub.tar`);
  const directory = newDirectory();
  await succeed(`restore ${cluster.directory}/hub.tar data`, directory);
  await expect(start(directory)).rejects.toThrow(REFUSAL);
  const hub = await startHub(directory, `${MONTH}[storage]\nretention_size = "10GiB"`);
  await hub.stop();
});
