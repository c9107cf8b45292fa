// Filters that would make matching slow for everyone are matched by their own session.
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { MatchCache } from '../../../../../protocols/mqtt/sessions/subscriptions/deliveries.ts';
import {
  type Subscription,
  SubscriptionTree,
} from '../../../../../protocols/mqtt/sessions/subscriptions/subscription-tree.ts';
import { publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { DeliveryFixture, settle } from '../../delivery/dispatch/delivery-fixture.ts';
import { serve } from '../../front-end-fixture.ts';
import { disconnect, expectIdle, persistent, receive } from '../../server/security/fixture.ts';
import { naiveMatches } from './naive-matcher.ts';

/** Distinct shapes that all match `<prefix>/a/a/…/a`, with 12 levels after the prefix. */
function shapes(prefix: string, count: number): string[] {
  const levelsOf = (bits: number) => Array.from({ length: 12 }, (_, bit) => ((bits >> bit) & 1 ? '+' : 'a'));
  return Array.from({ length: count }, (_, index) => [prefix, ...levelsOf(index + 1)].join('/'));
}

const topicUnder = (prefix: string, last = 'a') => `${prefix}/${'a/'.repeat(11)}${last}`;

function subscription(subscriber: string, filter: string): Subscription<string> {
  return { subscriber, filter, qos: 0, noLocal: false, retainAsPublished: false, identifier: 0 };
}

describe('the subscription tree', () => {
  it("bounds the steps that one user's filters cost, and leaves room for another user's", () => {
    const tree = new SubscriptionTree<Subscription<string>>((subscriber) => subscriber);
    for (const filter of shapes('greedy', 4000)) tree.set(subscription('greedy', filter));
    const ordinary = subscription('ordinary', 'site/+/+/line/+/machine/+/state');
    tree.set(ordinary);
    expect(tree.isDeferred(ordinary)).toBe(false);
    expect(tree.find(topicUnder('greedy')).deferred).not.toEqual([]);
    expect(tree.steps).toBeLessThan(600);
    expect(tree.find(topicUnder('other')).deferred).toEqual([]);
  });

  it('defers the filters of a subscriber who has many for one topic', () => {
    const tree = new SubscriptionTree<Subscription<string>>();
    for (let depth = 1; depth < 20; depth++) tree.set(subscription('greedy', `${'a/'.repeat(depth)}#`));
    tree.set(subscription('ordinary', '#'));
    const topic = Buffer.from(`${'a/'.repeat(20)}a`);
    const matches = new MatchCache<string>(tree);
    const { deliveries, deferred } = matches.find(topic, 0, topic.length);
    expect([deliveries.map(({ subscriber }) => subscriber), deferred]).toEqual([
      ['ordinary'],
      new Set(['greedy']),
    ]);
  });

  it('agrees with the naive matcher while filters are deferred, replaced and removed', async () => {
    const name = (...levels: string[]) =>
      fc.array(fc.constantFrom(...levels), { minLength: 1, maxLength: 3 }).map((chosen) => chosen.join('/'));
    const filter = fc
      .tuple(name('', 'a', '$x', '+'), fc.constantFrom('', '/#'))
      .map((parts) => parts.join(''));
    await fc.assert(
      fc.property(fc.uniqueArray(filter), fc.array(name('', 'a', '$x')), (filters, topics) => {
        const tree = new SubscriptionTree<Subscription<string>>();
        for (const [index, text] of filters.entries()) {
          tree.set(subscription('client', text));
          if (index % 2 === 0) tree.defer(subscription('client', text));
          expect(tree.set(subscription('client', text))).toBeDefined();
        }
        for (const topic of topics) {
          const found = tree.match(topic).map((item) => item.filter);
          expect(found.sort()).toEqual(filters.filter((text) => naiveMatches(text, topic)).sort());
        }
        for (const text of filters) tree.delete(text, 'client');
        expect([tree.size, tree.deferredCount, tree.heldBytes, tree.bytesByOwner.total]).toEqual([
          0, 0, 0, 0,
        ]);
      }),
    );
  });
});

describe('a session with deferred filters', () => {
  it('receives each matching message once and in order, also after a reconnect', async () => {
    const { client } = await serve();
    const subscriber = await client(5, persistent('costly'));
    await subscribe(subscriber, ...shapes('t', 400), 't/plain', 'u/+/+/+/+/+/+/+/+/+/+/+/last');
    const publisher = await client(5);
    const topics = [topicUnder('u', 'last'), 't/plain', topicUnder('t'), topicUnder('u', 'last')];
    for (const topic of [topicUnder('u'), ...topics]) await publish(publisher, topic);
    expect(await receive(subscriber, 4)).toEqual(topics);
    await expectIdle(subscriber);
    await disconnect(subscriber);
    await publish(publisher, topicUnder('u', 'last'));
    expect(await receive(await client(5, persistent('costly')), 5)).toEqual([...topics, topics[0]]);
  });

  it('receives the message that defers its filters while another client unsubscribes', async () => {
    const fixture = new DeliveryFixture();
    fixture.hub.flushMode = 'manual';
    const [overlapping, other] = [fixture.client('overlapping'), fixture.client('other')];
    for (const filter of shapes('t', 9)) fixture.subscribe(overlapping, filter);
    fixture.subscribe(other, 'u');
    fixture.publish('t', topicUnder('t'), 'first');
    fixture.unsubscribe(other, 'u');
    fixture.publish('t', topicUnder('t'), 'second');
    fixture.partition('t').flush();
    await settle();
    expect(overlapping.payloads).toEqual(['first', 'second']);
  });

  it('works as a shared group', async () => {
    const { client } = await serve();
    await subscribe(await client(5), ...shapes('t', 400));
    const member = await client(5);
    await subscribe(member, '$share/g/u/+/+/+/+/+/+/+/+/+/+/+/last');
    const publisher = await client(5);
    for (const last of ['other', 'last']) await publish(publisher, topicUnder('u', last));
    expect(await receive(member)).toEqual([topicUnder('u', 'last')]);
  });
});
