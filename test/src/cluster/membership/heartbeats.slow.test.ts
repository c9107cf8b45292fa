import { afterEach, beforeEach, describe, expect, it } from 'vitest';
import { openClusterStore } from '../../../../src/cluster/etcd/etcd-store.ts';
import { Heartbeats } from '../../../../src/cluster/membership/heartbeats.ts';
import { MetadataView } from '../../../../src/cluster/metadata/view.ts';
import { openPeerNetwork } from '../../../../src/cluster/peers/network.ts';
import { SYSTEM_RANDOM } from '../../../../src/hub/clock.ts';
import type { Clock } from '../../../../storage/index.ts';
import { ArrivalClock } from '../../../../storage/index.ts';
import { FastForwardClock } from '../../../helpers/clocks.ts';
import { seededRandom } from '../../../helpers/faulty-file-system.ts';
import { recordingLogger } from '../../../helpers/hub.ts';
import { MemoryEtcd } from '../../../helpers/memory-etcd.ts';
import { MemoryNetwork, memoryAddressOf } from '../../../helpers/memory-network.ts';

const time = new FastForwardClock();
let stalledMs = 0;
const clock: Clock = {
  now: () => time.now(),
  monotonic: () => time.monotonic() + stalledMs,
  setTimer: (delayMs, callback) => time.setTimer(delayMs, callback),
};
let network: MemoryNetwork;
let view: MetadataView;
const closers: (() => unknown)[] = [];

beforeEach(async () => {
  const options = { clock, random: seededRandom(1) };
  const log = recordingLogger([]);
  const metadata = await openClusterStore({
    etcd: new MemoryEtcd(options).connect(),
    name: 'test',
    clock,
    log,
  });
  closers.push(() => metadata.close());
  network = new MemoryNetwork(options);
  view = new MetadataView(metadata, clock);
  await metadata.settle({ put: [{ key: 'controller', value: 1 }] });
  for (const nodeId of [1, 2, 3]) {
    const directory = { clusterId: 'test', nodeId, addressOf: memoryAddressOf };
    const peers = await openPeerNetwork({ transport: network.transport(nodeId), directory, clock, log });
    const context = { nodeId, metadata, view, clock, random: SYSTEM_RANDOM, log };
    const heartbeats = new Heartbeats(
      context,
      peers,
      { heartbeatIntervalMs: 250, suspectAfterMs: 1200 },
      new ArrivalClock(context.clock),
    );
    metadata.onChange(() => heartbeats.update(view.live.get(nodeId)));
    await metadata.settle({ put: [{ key: `live/${nodeId}`, value: {} }] });
    peers.setBrokerEpoch(view.live.get(nodeId));
    closers.push(() => heartbeats.update(undefined));
  }
  await time.elapse(1000);
});
afterEach(() => Promise.all(closers.splice(0).map((close) => close())));

async function liveAfter(delayMs: number): Promise<number[]> {
  await time.elapse(delayMs);
  return [...view.live.keys()];
}

describe('heartbeats', () => {
  it('evict a killed controller at once', async () => {
    network.crash(1);
    expect(await liveAfter(50)).toEqual([2, 3]);
    expect(view.controller).toBeUndefined();
  });

  it('evict a silent node after suspect_after, and keep the controller', async () => {
    network.powerOff(3);
    expect(await liveAfter(900)).toEqual([1, 2, 3]);
    expect(await liveAfter(600)).toEqual([1, 2]);
    expect(view.controller?.nodeId).toBe(1);
  });

  it('keep a node that one other node still hears', async () => {
    network.block(3, 1);
    expect(await liveAfter(5000)).toEqual([1, 2, 3]);
  });

  it("do not count a node's own stall as another's silence", async () => {
    network.block(3, 1);
    network.block(3, 2);
    await time.elapse(10);
    stalledMs += 10_000;
    expect(await liveAfter(600)).toEqual([1, 2, 3]);
  });
});
