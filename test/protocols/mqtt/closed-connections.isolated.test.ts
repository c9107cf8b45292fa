// A connection that has come and gone must die in V8's young generation.
import { GCProfiler, setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { expect, it, onTestFinished } from 'vitest';
import { Connections } from '../../../protocols/mqtt/connections.ts';
import { SYSTEM_CLOCK } from '../../../src/hub/clock.ts';
import { until } from '../../helpers/wait.ts';
import { serve } from './front-end-fixture.ts';

const ROUNDS = 10;
const CLIENTS_PER_ROUND = 16;
/** Each closed connection gets a copy, which outweighs everything else that is promoted. */
const BALLAST = Array.from({ length: 12_000 }, () => 0.5);
const BALLAST_BYTES = 8 * BALLAST.length;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc');

const oldBytes = ({ heapSpaceStatistics }) =>
  heapSpaceStatistics.find(({ spaceName }) => spaceName === 'old_space').spaceUsedSize;

it('frees closed connections without a full garbage collection', async () => {
  const broker = await serve();
  // The fake clock keeps its timers in a long-lived Set.
  broker.hub.clock.setTimer = SYSTEM_CLOCK.setTimer;
  let closedCount = 0;
  const { onClosed } = Connections.prototype;
  // A spy would retain its arguments.
  Connections.prototype.onClosed = function (connection, user) {
    Object.assign(connection, { ballast: BALLAST.slice() });
    closedCount++;
    onClosed.call(this, connection, user);
  };
  onTestFinished(() => {
    Connections.prototype.onClosed = onClosed;
  });
  // Moves the hub's collections to the old generation.
  collectGarbage();
  const profiler = new GCProfiler();
  profiler.start();
  for (let round = 1; round <= ROUNDS; round++) {
    const clients = await Promise.all(
      Array.from({ length: CLIENTS_PER_ROUND }, (_, index) => broker.client(5, { clientId: `d${index}` })),
    );
    for (const client of clients) client.send({ cmd: 'disconnect' });
    await until('the connections have closed', () => closedCount === round * CLIENTS_PER_ROUND);
    // An object is promoted when it survives its second scavenge.
    collectGarbage({ type: 'minor' });
    collectGarbage({ type: 'minor' });
  }
  const promotedBytes = profiler
    .stop()
    .statistics.filter(({ gcType }) => gcType === 'Scavenge')
    .reduce((sum, { beforeGC, afterGC }) => sum + oldBytes(afterGC) - oldBytes(beforeGC), 0);
  expect(promotedBytes).toBeGreaterThan(0);
  expect(promotedBytes / BALLAST_BYTES).toBeLessThan(closedCount / 2);
});
