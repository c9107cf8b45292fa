import { once } from 'node:events';
import type { Socket } from 'node:net';
import { expect, it } from 'vitest';
import * as load from './harness/greedy-loads.ts';
import { gzipBatch } from './harness/kafka-requests.ts';
import { type LimitedHub, MIB, passwordOf } from './harness/limited-hub.ts';
import { assertOthersServed, assertServedDuring } from './harness/ordinary-user.ts';
import { startLimitedHub } from './harness/start.ts';

const RECORDS = '/topics/greedy/records';

async function send(hub: LimitedHub, text: string | Buffer): Promise<Socket> {
  const socket = await hub.socket('adminPort');
  socket.write(text);
  return socket;
}

async function statusOf(socket: Socket): Promise<number> {
  const [head] = await once(socket, 'data');
  return Number(`${head}`.split(' ')[1]);
}

function closedConnections(hub: LimitedHub): Promise<number> {
  return hub.metric('polylog_memory_budget_actions_total{action="closed"}');
}

it('refuses JSON that is too deep or has too many values, on every route', async () => {
  const hub = await startLimitedHub();
  const wide = `[${'{},'.repeat(1_000_000)}{}]`;
  const headers = `${JSON.stringify({ headers: Array(1000).fill({ name: '' }) })}\n`.repeat(1300);
  expect(await load.nestedJson(hub, 1)).toEqual(new Set([413]));
  expect(await load.uploads(hub, 4, `{"value":${wide}}`)).toEqual(new Set([413]));
  expect(await load.uploads(hub, 1, headers)).toEqual(new Set([413]));
  expect(await load.uploads(hub, 4, wide, '/mqtt/publish')).toEqual(new Set([413]));
  expect(await load.uploads(hub, 4, wide, '/groups/greedy/offsets:reset')).toEqual(new Set([413]));
  await assertOthersServed(hub);
});

it('stores some of many parallel uploads and tells the others to retry', async () => {
  const hub = await startLimitedHub();
  expect(await assertServedDuring(hub, load.largeUploads(hub))).toEqual(new Set([200, 429]));
});

it('leaves room for the uploads of others while slow senders hold a share', async () => {
  const hub = await startLimitedHub();
  const head = load.requestHead('POST', '/mqtt/publish', 'greedy', 8 * MIB);
  const request = Buffer.concat([Buffer.from(head), Buffer.alloc(7 * MIB, ' ')]);
  const sockets = await load.times(150, () => send(hub, request));
  expect(await Promise.any(sockets.map(statusOf))).toBe(429);
  const body = `${JSON.stringify({ value: 'v'.repeat(1000) })}\n`.repeat(15_000);
  const init = { method: 'POST', body, headers: { 'content-type': 'application/x-ndjson' } };
  expect((await hub.http('ordinary', '/topics/ordinary-kafka/records', init)).status).toBe(200);
  await assertOthersServed(hub);
});

it('refuses a caller without access before it has sent its body', async () => {
  const denial = '[[access]]\nuser = "nobody"\ndeny = ["all"]\ntopic = "*"';
  const hub = await startLimitedHub(
    `[[user]]\nname = "nobody"\npassword = "${passwordOf('nobody')}"\n${denial}`,
  );
  for (const path of [RECORDS, '/mqtt/publish', '/groups/greedy/offsets:reset', '/mappings:resolve'])
    expect(await statusOf(await send(hub, load.requestHead('POST', path, 'nobody', MIB)))).toBe(403);
});

it('closes connections whose incomplete headers exceed the budget, without a login', async () => {
  const hub = await startLimitedHub();
  const head = Buffer.from(`GET / HTTP/1.1\r\nx: ${'x'.repeat(120_000)}`);
  for (let round = 0; round < 20; round++) await load.times(100, () => send(hub, head));
  await expect.poll(() => closedConnections(hub), { timeout: 20_000 }).toBeGreaterThan(0);
  await assertOthersServed(hub);
});

it('closes connections that pipeline more requests than the budget holds', async () => {
  const hub = await startLimitedHub();
  const requests =
    load.requestHead('GET', '/topics/greedy/tail', 'greedy') +
    load.requestHead('GET', '/topics', 'greedy').repeat(400);
  await (await hub.http('greedy', '/topics')).text();
  await load.times(100, () => send(hub, requests));
  await expect.poll(() => closedConnections(hub), { timeout: 60_000 }).toBeGreaterThan(0);
  await assertOthersServed(hub);
  // Each connection logs in once, however many requests it has sent.
  const logins = await hub.metric('polylog_logins_total{mechanism="plain",result="accepted"}');
  expect(logins).toBeGreaterThan(0);
  expect(logins + (await hub.metric('polylog_logins_pending'))).toBeLessThan(400);
});

it('bounds the reads and tails of large records that a user does not consume', async () => {
  const hub = await startLimitedHub();
  const [producer, batch] = [await hub.kafka('greedy'), gzipBatch(15 * MIB)];
  await load.times(16, () => producer.produce('greedy', 0, batch));
  const paths = (offset: number): string[] => [
    `${RECORDS}?from=${offset}`,
    `${RECORDS}/0/${offset}?valueEncoding=utf8`,
    `/topics/greedy/tail?from=${offset}&overflow=wait`,
  ];
  const get = (path: string) => send(hub, load.requestHead('GET', path, 'greedy'));
  await load.times(20, (index) => Promise.all(paths(index % 16).map(get)));
  await expect.poll(() => closedConnections(hub), { timeout: 60_000 }).toBeGreaterThan(0);
  await assertOthersServed(hub);
  expect(hub.peakResidentBytes()).toBeLessThan(700 * MIB);
});
