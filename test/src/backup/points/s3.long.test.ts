import http from 'node:http';
import { connect } from 'node:net';
import { expect, it } from 'vitest';
import { startMockS3 } from '../targets/s3-servers.ts';
import { DAY_MS, spyOn, succeed } from './fixture.ts';
import { s3Cases, startOnS3, trafficOfPoints } from './s3-cases.ts';

s3Cases(() => startMockS3());

// This does not hold for rclone, whose response headers alone exceed such a point.
it('downloads less than it uploads, even with one small record per point', async () => {
  const { up, down } = await trafficOfPoints(await startMockS3(), () => ['21.5']);
  expect(down).toBeLessThan(up);
});

it('applies the addressing, the treatment of versions and the download budget on a reload', async () => {
  // No host name is ever resolved.
  const connections = spyOn(http.Agent.prototype, 'createConnection').mockImplementation(({ port }) =>
    connect(port, '127.0.0.1'),
  );
  const server = await startMockS3(true);
  const { node, link, url, toml, environment, reload, write, objects } = await startOnS3(server);
  const expirePoints = async () => {
    await write(['x']);
    const [{ key }] = await objects('points/');
    node.clock.skip(2 * DAY_MS);
    await node.point();
    expect(await objects(key)).toEqual([]);
  };
  await expirePoints();
  expect(node.status.warning).toContain('keeps pruned objects as old versions');

  const endpoint = link.endpoint.replace('127.0.0.1', 'localhost');
  await reload(
    `${toml.replace(link.endpoint, endpoint)}addressing = "virtual-host"\nold_versions = "delete"\ncheck_per_day = "0B"`,
  );
  const { checkedBytes, generation } = await node.attempt();
  server.oldVersions.length = 0;
  await expirePoints();
  expect([server.oldVersions, node.status]).toMatchObject([[], { warning: undefined, checkedBytes }]);
  expect(connections.mock.calls.map(([{ host }]) => host)).toContain('backups.localhost');
  await node.stop();
  const flags = `--endpoint ${endpoint} --addressing virtual-host`;
  await succeed(`backups verify ${url} ${flags}`, '/', environment);
  await succeed(`backups delete ${url} ${generation} --yes --all-versions ${flags}`, '/', environment);
  expect([await objects(), server.oldVersions]).toEqual([[], []]);
});
