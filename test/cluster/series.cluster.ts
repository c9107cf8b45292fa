// Series through every node of a cluster.
import { expect, test } from 'vitest';
import { until } from '../helpers/wait.ts';
import { LONG_LEASES, ProcessCluster } from './harness/process-cluster.ts';

test('every node gives the same series, whether it leads, follows or has no replica, also after a failover', async (context) => {
  const cluster = await ProcessCluster.start({
    etcdMembers: 1,
    // A paused node must remain the leader of its partitions.
    cluster: LONG_LEASES,
    listeners: { mqtt: {} },
  });
  context.onTestFinished(({ task }) => cluster.stop({ keepFiles: task.result?.state === 'fail' }));
  const first = cluster.hubs[0]!;
  const whenInSync = () =>
    until('every partition is in sync', async () => {
      for (const hub of cluster.hubs)
        expect(await hub.status()).toMatchObject({
          current: true,
          offlinePartitions: 0,
          underReplicatedPartitions: 0,
        });
    });
  const config = { 'min.insync.replicas': '1' };
  await first.request('POST', '/api/v1/topics', {
    topic: 'plant',
    partitions: 3,
    replicationFactor: 2,
    config,
  });
  await whenInSync();
  const startMs = Math.floor(Date.now() / 60_000) * 60_000 - 600_000;
  const produce = async (from: number): Promise<void> => {
    for (let number = from; number < from + 6; number++) {
      const record = {
        key: 'plant/7',
        value: `${number}`,
        partition: number % 3,
        timestampMs: startMs + number,
      };
      await first.request('POST', '/api/v1/topics/plant/records', record);
    }
  };
  const sumOf = (hub, selector: string) =>
    hub.request('GET', `/prometheus/api/v1/query?query=sum_over_time(${selector}[1h])`);
  const expectEverywhere = async (hubs, min: number, max: number): Promise<void> => {
    const point = {
      timeMs: startMs,
      count: max - min + 1,
      min,
      max,
      avg: (min + max) / 2,
      first: min,
      last: max,
    };
    for (const hub of hubs) {
      expect(await hub.request('GET', '/api/v1/series?filter=plant/%2B&step=1m')).toMatchObject({
        series: [{ topic: 'plant/7', points: [point] }],
        isPartial: false,
      });
      const { data } = await sumOf(hub, 'mqtt_value{topic="plant/7"}');
      expect(data.result[0].value[1]).toBe(`${point.count * point.avg}`);
    }
  };

  await produce(0);
  await expectEverywhere(cluster.hubs, 0, 5);
  // Other changes of the metadata keep the cache.
  const scannedBytes = () =>
    Promise.all(
      cluster.hubs.map(async (hub) => {
        const metrics = await (await fetch(`http://${hub.address('http')}/metrics`)).text();
        return Number(/^polylog_series_scanned_bytes_total\S* (\d+)/m.exec(metrics)![1]);
      }),
    );
  const before = await scannedBytes();
  await first.request('POST', '/api/v1/topics', {
    topic: 'lone',
    partitions: 3,
    replicationFactor: 1,
    config,
  });
  await cluster.createTopic('copied', 3);
  await whenInSync();
  await expectEverywhere(cluster.hubs, 0, 5);
  expect(await scannedBytes()).toEqual(before);
  await produce(6);
  await expectEverywhere(cluster.hubs, 0, 11);
  const partitions = [0, 1, 2].map((partition) => ({ partition, offset: 1 }));
  await first.request('POST', '/api/v1/topics/plant/records:delete-before', { partitions });
  await expectEverywhere(cluster.hubs, 3, 11);
  await cluster.hubs[2]!.stop('SIGTERM');
  await produce(12);
  await expectEverywhere(cluster.hubs.slice(0, 2), 3, 17);
  expect(await first.request('GET', '/api/v1/series?filter=lone/%23')).toMatchObject({
    isPartial: true,
    partialReason: 'unavailable',
  });
  await expect(sumOf(first, 'mqtt_value')).rejects.toThrow(/503 .*lone-\d has no available leader/);

  await first.request('POST', '/api/v1/topics/copied/records', { key: 'copied/7', value: '1', partition: 0 });
  const queryCopies = () => first.request('GET', '/api/v1/series?filter=copied/%23');
  const series = [{ topic: 'copied/7' }];
  expect(await queryCopies()).toMatchObject({ series, isPartial: false });
  cluster.hubs[1]!.process.pause();
  expect(await queryCopies()).toMatchObject({ series, isPartial: true, partialReason: 'unavailable' });
  cluster.hubs[1]!.process.resume();
});
