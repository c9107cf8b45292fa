// Twin test events that widen the devices' scopes, happen beside the devices, or make their commands expire.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { removeAtOnce } from '../helpers/remove-at-once.ts';
import { until } from '../helpers/wait.ts';
import type { Client } from './client.ts';
import { EXPIRY_SECONDS } from './senders.ts';
import type { Event } from './twins.ts';

/** Enough for a hand-over. */
const SCREENS = 20;
const BURST = Array.from({ length: 900 }, (_, index) => String(index));
const BURST_PART = 450;
/** Covers the rounding of the hub's times. */
const EXPIRY_MARGIN_MS = 50;

/** The burst shares a partition with the devices' commands. */
export const burstForOthers: Event = async (twins) => {
  const { site, choices } = twins;
  const node = choices.below(3);
  const screens = await Promise.all(
    Array.from({ length: SCREENS }, async (_, index) =>
      (await site.connect(`screen-${index}`, node)).subscribe(['cmd/screens']),
    ),
  );
  const producer = await site.producer({ idempotent: true });
  const messages = BURST.map((value) => ({ key: 'cmd/screens', value, partition: 0 }));
  await Promise.all([producer.send({ topic: 'cmd', messages }), twins.traffic()]);
  for (const screen of screens) {
    expect((await screen.take(BURST.length)).map(({ payload }) => payload)).toEqual(BURST);
    await screen.leave();
  }
};

/**
 * Screens repeat or replace their subscriptions during a burst of retained updates, and must see the same values as a
 * screen that changes nothing. The devices replace their filters meanwhile, and then restore them.
 */
export const changesInBurst: Event = async (twins) => {
  const { site, choices, pairs } = twins;
  const topic = 'cmd/gauge';
  const node = choices.below(3);
  const screens = await Promise.all(
    Array.from({ length: SCREENS }, async (_, index) =>
      (await site.connect(`gauge-${index}`, node)).subscribe([topic]),
    ),
  );
  const sender = await site.connect('gauge', choices.below(3));
  const changeScreen = async (screen: Client) => {
    const filter = choices.pick([topic, `${topic}/#`]);
    await screen.take(1 + choices.below(BURST.length / 2));
    await screen.subscribe([filter], { withRetained: true });
    if (filter !== topic) await screen.unsubscribe([topic]);
  };
  const changeDevice = async ({ device, filters }: (typeof pairs)[number]) => {
    // The commands' topics have three levels, so these match the same messages.
    const others = filters.map((filter) =>
      filter.endsWith('#') ? filter.replace('#', '+/#') : `${filter}/#`,
    );
    await device.connect(choices.below(3));
    device.stall();
    await screens[0]!.take(1);
    await device.subscribe(others).then(() => device.unsubscribe(filters));
    await device.subscribe(filters).then(() => device.unsubscribe(others));
    device.resume();
  };
  const sendBurst = async () => {
    for (let first = 0; first < BURST.length; first += BURST_PART)
      await Promise.all(
        BURST.slice(first, first + BURST_PART).map((value) => sender.publish(topic, value, { retain: true })),
      );
  };
  await Promise.all([
    sendBurst(),
    twins.traffic(),
    ...screens.slice(1).map(changeScreen),
    ...pairs.map(changeDevice),
  ]);
  await sender.publish(topic, 'end', { retain: true });
  for (const screen of screens) {
    await until(`${screen.id} has the burst`, () => screen.received.at(-1)?.payload === 'end');
    const values = screen.received.map(({ payload }) => payload);
    expect(values.filter((value, index) => value !== values[index - 1])).toEqual([...BURST, 'end']);
    await screen.leave();
  }
};

export const newRedirect: Event = async ({ site, senders, choices }) => {
  await site.createTopic('outbox', 1);
  await senders.command(choices, 'close');
  await senders.redirect('outbox');
  await senders.command(choices, 'close');
};

/** The rule moves one kind of command to a topic that its first publish creates. */
export const newRule: Event = async (twins) => {
  const send = () => twins.senders.command(twins.choices, 'moved', 'close');
  await send();
  const rule = '\n[[mapping]]\nmatch = "cmd/+/moved"\ntopic = "moved"\n';
  await Promise.all([twins.traffic(), twins.site.nodes.configure(rule).then(send)]);
  await send();
  await twins.site.api('GET', 'topics/moved');
};

export const silentLinks: Event = async ({ pairs, senders, choices }) => {
  const connectAll = () => Promise.all(pairs.map(({ device }) => device.connect(choices.below(3))));
  await connectAll();
  for (const { device } of pairs) device.silence();
  const commands = await senders.command(choices, 'expiring', 'open', 'expiring', 'close');
  await sleep(EXPIRY_SECONDS * 1000 + EXPIRY_MARGIN_MS);
  for (const sent of commands) if (sent.expires) sent.expiredAtMs = performance.now();
  await connectAll();
};

/** No restart may follow, because it waits for every partition. */
export const failedPartition: Event = async (twins) => {
  const { site } = twins;
  await site.createTopic('orders', 1, 1);
  await (await site.producer()).send({ topic: 'orders', messages: [{ value: 'order' }] });
  const producer = await site.producer({ retry: { retries: 0 } });
  const paths = site.nodes.dataDirectories().map((directory) => join(directory, 'topics', 'orders', '0'));
  for (const path of paths.filter(existsSync)) removeAtOnce(path);
  const isRefused = () =>
    producer.send({ topic: 'orders', messages: [{ value: 'order' }] }).then(
      () => false,
      () => true,
    );
  await Promise.all([twins.traffic(), until('the partition has failed', isRefused)]);
};
