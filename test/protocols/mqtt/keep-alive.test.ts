// Keep Alive while a packet is incomplete, and the timer that all connections share.
import { expect, it } from 'vitest';
import { KeepAlive, KeepAliveChecks } from '../../../protocols/mqtt/keep-alive.ts';
import { TestClock } from '../../helpers/clocks.ts';
import { untilTrue } from '../../helpers/wait.ts';
import { serve } from './front-end-fixture.ts';

it.each([
  ['a trickle of bytes times out', 1, { cmd: 'disconnect', reasonCode: 0x8d }],
  ['a large packet on a slow link completes', 1024, { cmd: 'puback', messageId: 1 }],
] as const)('%s', async (_label, bytesPerStep, expected) => {
  const { client, hub, frontEnd } = await serve();
  const device = await client(5, { keepalive: 10 });
  // A QoS 1 PUBLISH to "a" with a payload of 3,072 bytes.
  const header = Buffer.from('328618000161000100', 'hex');
  for (const chunk of [header, Buffer.alloc(bytesPerStep), Buffer.alloc(bytesPerStep)]) {
    const expectedBytes = frontEnd.counters.bytesReceived + chunk.length;
    device.socket.write(chunk);
    await untilTrue(() => frontEnd.counters.bytesReceived === expectedBytes);
    hub.clock.advance(7000);
  }
  if (expected.cmd === 'puback') device.socket.write(Buffer.alloc(3072 - 2 * bytesPerStep));
  expect(await device.expect(expected.cmd)).toMatchObject(expected);
});

it('times each client out at its own deadline, with one timer for all', async () => {
  const clock = new TestClock();
  const checks = new KeepAliveChecks(clock);
  const startMs = clock.monotonic();
  const timeouts: Record<string, number> = {};
  const watch = (name: string, timeoutMs: number, isReading = () => true) =>
    new KeepAlive(checks, timeoutMs, {
      isReading,
      pollInput: async () => {},
      onKeepAliveTimeout: () => {
        timeouts[name] = clock.monotonic() - startMs;
      },
    });
  watch('slow', 9000);
  const active = watch('active', 3000);
  watch('quick', 1500);
  watch('closed', 1000).close();
  watch('paused', 2000, () => clock.monotonic() - startMs > 2000);
  expect(clock.timerCount).toBe(1);
  for (let elapsedMs = 500; elapsedMs <= 10_000; elapsedMs += 500) {
    clock.advance(500);
    await Promise.resolve();
    if (elapsedMs === 2500) active.recordActivity();
  }
  expect(timeouts).toEqual({ quick: 1500, paused: 4000, active: 5500, slow: 9000 });
  expect(clock.timerCount).toBe(0);
});
