// The schema registry through kill -9, a restore and a change of leader.
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { startCluster, type TestNode } from '../helpers/cluster.ts';
import { startHubProcess, temporaryDirectory } from '../helpers/hub-process.ts';
import { avro, registryAt } from '../helpers/schema-registry.ts';
import { until } from '../helpers/wait.ts';
import { captureCommand } from '../src/cli/run-command.ts';

async function ok({ adminUrl }: Pick<TestNode, 'adminUrl'>, route: string, body?: unknown) {
  const reply = await registryAt(adminUrl)(route, body);
  expect(reply.status, JSON.stringify(reply.body)).toBe(200);
  return reply.body;
}

it('keeps schemas and settings through kill -9 and a restore, and reuses no ID', async () => {
  const directory = temporaryDirectory();
  const start = (name: string) => startHubProcess(join(directory.path, name), '', ['http']);
  let hub = await start('first');
  onTestFinished(() => hub.kill().then(directory.remove));
  await ok(hub, 'PUT /config/a', { compatibility: 'FULL' });
  for (const name of ['a', 'b', 'c']) await ok(hub, `POST /subjects/${name}/versions`, avro(name));
  for (const path of ['b', 'c', 'c?permanent=true']) await ok(hub, `DELETE /subjects/${path}`);
  const contents = async () => [await ok(hub, 'GET /schemas?deleted=true'), await ok(hub, 'GET /config/a')];
  const before = await contents();
  await hub.kill();
  hub = await start('first');
  expect(await contents()).toEqual(before);

  mkdirSync(join(directory.path, 'second'));
  const options = { environment: { POLYLOG_ADMIN: hub.adminUrl }, workingDirectory: directory.path };
  for (const command of ['backup hub.tar', 'restore hub.tar second/data'])
    expect(await captureCommand(command, '', options)).toMatchObject({ exitCode: 0, err: '' });
  expect(await ok(hub, 'POST /subjects/d/versions', avro('d'))).toMatchObject({ id: 4 });
  await hub.kill();
  hub = await start('second');
  expect(await contents()).toEqual(before);
  // A restore skips the IDs that the original hub may have assigned since.
  expect((await ok(hub, 'POST /subjects/d/versions', avro('d'))).id).toBeGreaterThan(100_000);
});

it('serialises the writes of all nodes through a change of leader', async () => {
  const cluster = await startCluster();
  onTestFinished(() => cluster.stop());

  const ids: number[] = [];
  /** Each node adds versions to one subject, and reads each through another node. */
  const registerOn = (nodes: readonly TestNode[], round: string) =>
    Promise.all(
      nodes.map(async (node, index) => {
        for (let n = 0; n < 4; n++) {
          const schema = avro('S', `${round}${index}_${n}?`);
          // Like a serializer, repeats a request whose outcome is unknown.
          const { id, version } = await until('it is registered', () =>
            ok(node, 'POST /subjects/s/versions', schema),
          );
          ids.push(id);
          const reader = nodes[(index + 1) % nodes.length]!;
          expect(await ok(reader, `GET /subjects/s/versions/${version}`)).toMatchObject({ id });
        }
      }),
    );
  await registerOn(cluster.nodes, 'before');
  await cluster.settled();
  for (const query of ['', '?permanent=true'])
    await ok(cluster.node(1), `DELETE /subjects/s/versions/12${query}`);

  const leader = cluster.leaderOf('__mqtt_schemas');
  const during = registerOn(
    cluster.nodes.filter((node) => node !== leader),
    'after',
  );
  cluster.kill(leader.nodeId);
  cluster.evict(leader.nodeId);
  await during;
  expect(ids.toSorted((a, b) => a - b)).toEqual(Array.from({ length: 20 }, (_, index) => index + 1));
  const restarted = await cluster.start(leader.nodeId);
  await cluster.settled();
  const schemas = await ok(restarted, 'GET /schemas');
  expect(schemas).toHaveLength(19);
  for (const node of cluster.nodes) expect(await ok(node, 'GET /schemas')).toEqual(schemas);
});
