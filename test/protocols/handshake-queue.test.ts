import { PassThrough } from 'node:stream';
import { expect, test } from 'vitest';
import { BACKLOG_MAX, HandshakeQueue, STALE_MS, STARVED_MS } from '../../protocols/net/handshake-queue.ts';
import { nextTurn } from '../../storage/base/event-loop.ts';
import { TestClock } from '../helpers/clocks.ts';

test.each([
  [STALE_MS - 1, ['old', 'new']],
  [STALE_MS, ['new', 'old']],
  [STARVED_MS, ['old', 'new']],
])('after a wait of %i ms, the order is %j', async (waitMs, expected) => {
  const clock = new TestClock();
  const queue = new HandshakeQueue(clock);
  const backlog = Array.from({ length: BACKLOG_MAX }, () => new PassThrough());
  for (const socket of backlog) queue.addToBacklog(socket);
  const started: string[] = [];
  queue.enter(new PassThrough(), () => started.push('old'));
  clock.advance(waitMs);
  queue.enter(new PassThrough(), () => started.push('new'));
  await nextTurn();
  expect(started).toEqual([]);
  queue.remove(backlog[0]);
  await nextTurn();
  expect(started).toEqual(expected);
});

test.each([0, 300])(
  'a slow hub wastes few handshakes on impatient devices, with round trips of %i ms',
  async (roundTripMs) => {
    const DEVICES = 1000;
    const TURN_MS = 50;
    const clock = new TestClock();
    const queue = new HandshakeQueue(clock);
    const loggedIn = new Set<PassThrough>();
    const online = new Set<PassThrough>();
    let handshakes = 0;
    const attempt = () => {
      const socket = new PassThrough();
      queue.enter(socket, () => {
        handshakes++;
        clock.setTimer(2 * roundTripMs, () => {
          if (socket.destroyed) return;
          loggedIn.add(socket);
          queue.addToBacklog(socket);
        });
      });
      clock.setTimer(10_000, () => {
        if (online.has(socket)) return;
        socket.destroy();
        if (loggedIn.delete(socket)) queue.remove(socket);
        clock.setTimer(1000, attempt);
      });
    };
    for (let count = 0; count < 500; count++) queue.enter(new PassThrough(), function staySilent() {});
    for (let count = 0; count < DEVICES; count++) clock.setTimer(count * 10, attempt);
    // The hub starts one session per turn.
    let turns = 0;
    for (; online.size < DEVICES; turns++) {
      clock.advance(TURN_MS);
      const [socket] = loggedIn;
      if (loggedIn.delete(socket)) {
        online.add(socket);
        queue.remove(socket);
      }
      await nextTurn();
    }
    expect(handshakes).toBeLessThan(1.15 * DEVICES);
    expect(turns).toBeLessThan(1.1 * DEVICES);
  },
);
