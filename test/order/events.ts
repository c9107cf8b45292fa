// Twin test events that widen the devices' scopes, happen beside the devices, or make their commands expire.
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { expect } from 'vitest';
import { removeAtOnce } from '../helpers/remove-at-once.ts';
import { until } from '../helpers/wait.ts';
import { EXPIRY_SECONDS } from './senders.ts';
import type { Event } from './twins.ts';

/** Enough for a hand-over. */
const SCREENS = 20;
const BURST = Array.from({ length: 900 }, (_, index) => String(index));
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
