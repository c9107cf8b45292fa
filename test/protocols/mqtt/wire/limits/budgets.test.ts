// The hub-wide budgets for input, output and work per turn.
import { describe, expect, it } from 'vitest';
import { InputBudget } from '../../../../../protocols/mqtt/wire/limits/input-budget.ts';
import {
  FREE_OUTPUT_BYTES,
  OutputBudget,
  STALLED_OUTPUT_MS,
} from '../../../../../protocols/mqtt/wire/limits/output-budget.ts';
import { TestClock } from '../../../../helpers/clocks.ts';
import { publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { useWorkClock } from '../../../../helpers/work-turns.ts';
import { serve } from '../../front-end-fixture.ts';
import { disconnect, persistent, receive } from '../../server/security/fixture.ts';

const KIB = 1024;

describe('the input budget', () => {
  it('evicts from the user who holds the most, starting with the connection that has stalled longest', () => {
    const budget = new InputBudget(100);
    const evicted: string[] = [];
    const [ordinary, busy, stalled] = ['ordinary', 'busy', 'stalled'].map((name) => ({
      onInputEvicted: () => void evicted.push(name),
    }));
    budget.set(ordinary!, 'ordinary', 10, false);
    budget.set(busy!, 'greedy', 40, false);
    budget.set(stalled!, 'greedy', 40, false);
    budget.set(busy!, 'greedy', 40, true);
    budget.set(stalled!, 'greedy', 45, false);
    budget.set(ordinary!, 'ordinary', 30, false);
    expect([evicted, budget.usedBytes]).toEqual([['stalled'], 70]);
  });

  it('disconnects a client with long topic aliases or an incomplete packet, with the reason', async () => {
    const { client, frontEnd } = await serve({ inputBytesTotalMax: 100 * KIB });
    const aliasing = await client(5);
    await publish(aliasing, `a/${'x'.repeat(20 * KIB)}`, { properties: { topicAlias: 1 } });
    const trickling = await client(5);
    trickling.send(Buffer.concat([Buffer.from([0x30, 0xff, 0xff, 0x3e]), Buffer.alloc(50 * KIB)]));
    expect(await aliasing.expect('disconnect')).toMatchObject({ reasonCode: 0x97 });
    expect(frontEnd.counters.memoryEvictions).toBe(1);
  });
});

describe('the output budget', () => {
  function fixture() {
    const clock = new TestClock();
    const budget = new OutputBudget(clock, 1000 * KIB);
    const events: string[] = [];
    const hold = (owner: string, name: string, bytes: number) => {
      const holder = {
        owner,
        held: 0,
        outputAllowance: FREE_OUTPUT_BYTES,
        heldOutputBytes: () => holder.held,
        onOutputRoom: () => void events.push(`${name} resumes`),
        onOutputStalled: () => {
          events.push(`${name} stalled`);
          budget.remove(holder);
        },
      };
      if (budget.grow(holder, bytes)) holder.held = bytes;
      return holder;
    };
    return { clock, events, hold, budget };
  }

  it('makes a greedy user wait until its output has drained, and admits another user meanwhile', () => {
    const { clock, events, hold } = fixture();
    const [first, , third] = ['first', 'second', 'third'].map((name) => hold('greedy', name, 420 * KIB));
    expect([third!.held, hold('ordinary', 'ordinary', 40 * KIB).held]).toEqual([0, 40 * KIB]);
    clock.advance(1000);
    expect(events).toEqual([]);
    first!.held = 0;
    clock.advance(100);
    expect(events).toEqual(['third resumes']);
  });

  it('disconnects a stalled client only if others wait, and only one of the user without room', () => {
    const { clock, events, hold } = fixture();
    hold('ordinary', 'ordinary', 12 * KIB);
    for (const name of ['first', 'second']) hold('greedy', name, 420 * KIB);
    clock.advance(2 * STALLED_OUTPUT_MS);
    expect(events).toEqual([]);
    hold('greedy', 'third', 420 * KIB);
    clock.advance(100);
    expect(events).toEqual(['first stalled', 'third resumes']);
  });

  it('keeps room for a client that reads, while others of the same user do not', () => {
    const { clock, events, hold, budget } = fixture();
    for (const name of ['a', 'b', 'c']) {
      const stalled = hold('fleet', name, 8 * KIB);
      while (stalled.held < 400 * KIB && budget.grow(stalled, stalled.held + 8 * KIB))
        stalled.held += 8 * KIB;
    }
    expect(hold('fleet', 'reader', 64 * KIB).held).toBe(64 * KIB);
    clock.advance(STALLED_OUTPUT_MS + 100);
    expect(events[0]).toBe('a stalled');
  });

  it('delivers and resends large messages to more clients than fit at once', async () => {
    const { client, hub } = await serve({ outputBytesTotalMax: 100 * KIB });
    const names = ['a', 'b', 'c', 'd'];
    const connectAll = () => Promise.all(names.map((name) => client(5, persistent(name))));
    const receiveAll = async (clients: Awaited<ReturnType<typeof connectAll>>) => {
      let topics: string[][] | undefined;
      void Promise.all(clients.map((subscriber) => receive(subscriber))).then((all) => {
        topics = all;
      });
      await untilTrue(() => {
        hub.clock.advance(1);
        return topics !== undefined;
      });
      expect(topics).toEqual(names.map(() => ['t/large']));
    };
    const subscribers = await connectAll();
    for (const subscriber of subscribers) await subscribe(subscriber, 't/#');
    await publish(await client(5), 't/large', { payload: Buffer.alloc(40 * KIB) });
    await receiveAll(subscribers);
    for (const subscriber of subscribers) await disconnect(subscriber);
    await receiveAll(await connectAll());
  });

  it('keeps the QoS 0 messages of a shared subscription until there is room', async () => {
    const { client, hub, frontEnd } = await serve({ outputBytesTotalMax: 100 * KIB });
    const members = await Promise.all([0, 1, 2, 3].map(() => client(5)));
    for (const [index, member] of members.entries()) {
      member.send({
        cmd: 'subscribe',
        messageId: 1,
        subscriptions: [{ topic: `$share/g${index}/t/#`, qos: 0 }],
      });
      await member.expect('suback');
    }
    await publish(await client(5), 't/large', { payload: Buffer.alloc(40 * KIB) });
    const { counters } = frontEnd;
    await untilTrue(() => {
      hub.clock.advance(25);
      return counters.messagesDelivered + counters.droppedSlow >= members.length;
    });
    expect(counters.droppedSlow).toBe(0);
    for (const member of members) expect(await receive(member)).toEqual(['t/large']);
  });
});

it('handles a large SUBSCRIBE over several turns, with one SUBACK', async () => {
  const seen = { filters: 0, atNextTurn: 0 };
  useWorkClock(() => seen.filters / 100);
  const authorizeSubscribe = (): undefined => {
    if (seen.filters++ > 0) return;
    setImmediate(() => {
      seen.atNextTurn = seen.filters;
    });
  };
  const { client } = await serve({ subscriptionsMax: 2499 }, 10, {}, { authorizeSubscribe });
  const filters = Array.from({ length: 2500 }, (_, index) => `t/${index}`);
  expect(await subscribe(await client(5), ...filters)).toEqual([...Array(2499).fill(1), 0x97]);
  expect(seen.atNextTurn).toBeLessThan(2499);
});
