// SUBSCRIBE and UNSUBSCRIBE over real sockets.
import { describe, expect, it } from 'vitest';
import { subscribe } from '../../../../helpers/mqtt-operations.ts';
import { serve } from '../../front-end-fixture.ts';

describe('SUBSCRIBE', () => {
  it('grants the requested QoS for each filter, in order', async () => {
    const { client } = await serve();
    const filters = [0, 1, 2, 0].map((qos, index) => ({ topic: `f/${index}`, qos: qos as 0 | 1 | 2 }));
    expect(await subscribe(await client(4), ...filters)).toEqual([0, 1, 2, 0]);
    expect(await subscribe(await client(3), ...filters)).toEqual([0, 1, 2, 0]);
    expect(await subscribe(await client(5), ...filters)).toEqual([0, 1, 2, 0]);
  });

  it('limits the number and depth of filters', async () => {
    const { client } = await serve({ subscriptionsMax: 2, topicLevelsMax: 3 });
    const v5Client = await client(5);
    const filters = ['a', 'b', 'c', 'a/b/c/d'].map((topic) => ({ topic, qos: 0 as const }));
    expect(await subscribe(v5Client, ...filters)).toEqual([0, 0, 0x97, 0x8f]);
    // An existing subscription can still be replaced.
    expect(await subscribe(v5Client, { topic: 'a', qos: 2 })).toEqual([2]);
    expect(await subscribe(await client(4), ...filters)).toEqual([0, 0, 0x80, 0x80]);
  });

  it('limits total subscription memory, which UNSUBSCRIBE releases', async () => {
    const { client } = await serve({ subscriptionBytesTotalMax: 16 * 1024 });
    const filters = Array.from({ length: 30 }, (_, index) => ({ topic: `a/b/${index}`, qos: 0 as const }));
    const first = await client(5);
    const codes = await subscribe(first, ...filters);
    const granted = codes.filter((code) => code === 0).length;
    expect(granted).toBeGreaterThan(10);
    expect(codes.slice(granted)).toEqual(Array(30 - granted).fill(0x97));
    // The limit counts filter length and applies across clients.
    expect(await subscribe(await client(5), { topic: 'x'.repeat(8000), qos: 0 })).toEqual([0x97]);
    first.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: filters.map(({ topic }) => topic) });
    await first.expect('unsuback');
    expect(await subscribe(await client(5), { topic: 'x'.repeat(8000), qos: 0 })).toEqual([0]);
  });

  it('rejects the whole packet if one filter is invalid', async () => {
    const { client, hub } = await serve();
    const bad = await client(4);
    bad.send({
      cmd: 'subscribe',
      messageId: 1,
      subscriptions: [
        { topic: 'good', qos: 0 },
        { topic: 'a/#/b', qos: 0 },
      ],
    });
    expect(await bad.end()).toEqual([]);
    await hub.produce('good', { value: 'x' });
    expect(hub.log.events('error')).toEqual([]);
  });
});

describe('UNSUBSCRIBE', () => {
  it('reports whether each subscription existed', async () => {
    const { client } = await serve();
    const v5Client = await client(5);
    await subscribe(v5Client, { topic: 'a', qos: 0 }, { topic: 'c/#', qos: 0 });
    v5Client.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['a', 'b', 'c/#', 'a'] });
    expect(await v5Client.expect('unsuback')).toMatchObject({ messageId: 2, granted: [0, 0x11, 0, 0x11] });
  });

  it('stops delivery only for the given filter', async () => {
    const { client, hub } = await serve();
    const v4Client = await client(4);
    await subscribe(v4Client, { topic: 'a', qos: 0 }, { topic: 'b', qos: 0 });
    v4Client.send({ cmd: 'unsubscribe', messageId: 2, unsubscriptions: ['a'] });
    await v4Client.expect('unsuback');
    await hub.produce('a', { value: 'not for it' });
    await hub.produce('b', { value: 'for it' });
    expect(await v4Client.expect('publish')).toMatchObject({ topic: 'b' });
  });
});

describe('closing a clean session', () => {
  it('removes its subscriptions', async () => {
    const { client, hub, frontEnd } = await serve();
    const v4Client = await client(4);
    await subscribe(v4Client, { topic: '#', qos: 1 });
    v4Client.socket.destroy();
    await frontEnd.close();
    await hub.produce('t', { value: 'x' });
    expect(frontEnd.counters.messagesDelivered).toBe(0);
  });

  it('leaves no state to resume', async () => {
    const { client, hub } = await serve();
    const first = await client(4, { clientId: 'same' });
    await subscribe(first, { topic: '#', qos: 1 });
    first.send({ cmd: 'disconnect' });
    await first.end();
    await hub.produce('t', { value: 'missed' });
    const second = await client(4, { clientId: 'same', clean: false });
    expect(second.connack.sessionPresent).toBe(false);
    await hub.produce('t', { value: 'nor this' });
    second.send({ cmd: 'pingreq' });
    await second.expect('pingresp');
  });
});
