// The array forms of the frequent peer messages, and their dependence on the feature level.
import { expect, it, onTestFinished, vi } from 'vitest';
import { fromAppendTuple, toAppendTuple } from '../../../src/cluster/forwarding/append-tuple.ts';
import { METHOD } from '../../../src/cluster/forwarding/messages.ts';
import { PeerConnection } from '../../../src/cluster/peers/connection.ts';
import { followerMessagesOf, leaderMessagesOf } from '../../../src/cluster/replication/messages.ts';
import { fromTuple, toTuple, type WireFrame } from '../../../src/cluster/replication/tuples.ts';
import { startCluster } from '../../helpers/cluster.ts';

const ACK = { type: 'ack', stream: 2, offset: 3, logStartOffset: 4, barrier: 5 } as const;
const DATA = { ...ACK, type: 'data', byteLength: 6, highWatermark: 7, markedEnd: 8 } as const;

it('gives each field of a replication message a fixed position, and keeps optional fields', () => {
  expect(toTuple(ACK)).toEqual([0, 2, 3, 4, 5]);
  expect(toTuple(DATA)).toEqual([1, 2, 3, 4, 5, 6, 7, 8]);
  const messages = [ACK, DATA, { ...DATA, epochStartOffset: 0 }, { ...DATA, diskBytes: 0 }];
  expect(messages.map(toTuple).map(fromTuple)).toEqual(messages);
});

it.each(['[]', '[2,0,0,0,0,0,0,0]', '[0,0,0,0]', '[1,0,0,0,0,0,0]', '[0,0,"1",0,0]'])(
  'rejects the message %s',
  (text) => {
    const frame: WireFrame = [JSON.parse(text)];
    expect(() => followerMessagesOf(frame.map(fromTuple))).toThrow('malformed');
    expect(() => leaderMessagesOf(frame.map(fromTuple), 0)).toThrow('malformed');
  },
);

it.each(['logAppendTime', 'isPipelined', 'isMarked'])(
  'gives each field of an append with %s a fixed position',
  (flag) => {
    const request = {
      key: 'key',
      leaderEpoch: 1,
      brokerEpoch: 2,
      requestNumber: 3,
      producerId: 4,
      producerEpoch: 5,
      baseSequence: 6,
      logAppendTime: false,
      isPipelined: false,
      bytes: Buffer.from('batch'),
      recordCount: 7,
      isMarked: false,
      [flag]: true,
    };
    expect(toAppendTuple(request)).toEqual(Object.values(request));
    expect(fromAppendTuple(toAppendTuple(request))).toEqual(request);
  },
);

it('sends arrays only at feature level 4, and switches on open connections', async () => {
  const cluster = await startCluster({ nodes: 2, settings: ['topics.state_partitions=1'] });
  onTestFinished(() => cluster.stop());
  const { hub } = cluster.node(2).broker;
  await hub.topics.create({
    name: 't',
    partitions: 1,
    replicationFactor: 2,
    assignments: [[1, 2]],
    config: {},
  });
  const send = vi.spyOn(PeerConnection.prototype, 'send');
  onTestFinished(() => send.mockRestore());

  async function formsAt(featureLevel: number): Promise<unknown[]> {
    const key = '/polylog/test/cluster';
    const value = JSON.stringify({ ...JSON.parse(cluster.etcd.entries.get(key)!.value!), featureLevel });
    cluster.etcd.transact({ compare: [], put: [{ key, value }], delete: [], leaseId: undefined });
    await cluster.settled();
    send.mockClear();
    const result = await hub.publish(hub.topics.partition('t', 0)!, (writer) => {
      writer.startRecord(1000, Buffer.alloc(0), -1, -1, 0);
      writer.endRecord(Buffer.alloc(1), 0, 1, null);
    });
    expect(result.refused).toBeUndefined();
    return send.mock.calls
      .map(([frame]) => frame)
      .filter(Array.isArray)
      .flatMap((frame) =>
        typeof frame[0] === 'object' ? frame : frame[1] === METHOD.APPEND ? [frame[2]] : [],
      )
      .map((message) => (Array.isArray(message) ? `array of ${message.length}` : 'map'));
  }

  expect(new Set(await formsAt(3))).toEqual(new Set(['map']));
  expect(await formsAt(4)).toEqual(expect.arrayContaining(['array of 12', 'array of 8', 'array of 5']));
});
