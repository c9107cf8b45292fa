// Tailing a topic with server-sent events.
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { Hub, Partition, Visibility } from '../../../../protocols/port/index.ts';
import type { AdminTarget } from '../../../../src/admin/http/target.ts';
import { TailRateLimiter } from '../../../../src/admin/tail/rate-limit.ts';
import { type AdminFixture, openAdmin, withOverrides } from '../admin-fixture.ts';

let admin: AdminFixture;
/** Freezes the clock so that the rate limit does not refill. */
let frozenAtMs: number | undefined;
let lookupHooks: Record<'before' | 'after', () => Promise<unknown>> | undefined;
beforeAll(async () => {
  const wrap = (target: AdminTarget): AdminTarget => {
    const { hub } = target;
    const monotonic = (): number => frozenAtMs ?? hub.clock.monotonic();
    const clock = withOverrides(hub.clock, { monotonic: () => monotonic });
    return withOverrides(target, {
      hub: () => withOverrides(hub, { clock: () => clock, topics: () => topicsOf(hub) }),
    });
  };
  admin = await openAdmin({ wrap });
});
afterAll(() => admin.close());

/** Runs the hooks around each offset lookup. */
function topicsOf({ topics }: Hub): Hub['topics'] {
  if (lookupHooks === undefined) return topics;
  const { before, after } = lookupHooks;
  const slow = (partition: Partition): Partition =>
    withOverrides(partition, {
      offsetForTime: () => async (timestampMs: number, upTo: Visibility) => {
        await before();
        const found = await partition.offsetForTime(timestampMs, upTo);
        await after();
        return found;
      },
    });
  return withOverrides(topics, {
    get: () => (name: string) => {
      const view = topics.get(name);
      return view && { ...view, partitions: view.partitions.map(slow) };
    },
  });
}

interface Event {
  readonly id: string;
  readonly event: string;
  readonly data: { readonly value?: string; readonly partition?: number; readonly records?: number };
}

class TailClient {
  readonly #reader: ReadableStreamDefaultReader<string>;
  #text = '';

  private constructor(reader: ReadableStreamDefaultReader<string>) {
    this.#reader = reader;
  }

  static async open(
    path: string,
    headers: Record<string, string> = {},
    url = admin.url,
  ): Promise<TailClient> {
    const { body, status } = await fetch(`${url}/api/v1/topics/${path}`, { headers });
    expect(status).toBe(200);
    return new TailClient(body!.pipeThrough(new TextDecoderStream()).getReader());
  }

  /** The next event; undefined at the end. */
  async next(): Promise<Event | undefined> {
    for (;;) {
      const end = this.#text.indexOf('\n\n');
      if (end >= 0) {
        const block = this.#text.slice(0, end);
        this.#text = this.#text.slice(end + 2);
        const fields = Object.fromEntries(
          block
            .split('\n')
            .map((line) => [line.slice(0, line.indexOf(': ')), line.slice(line.indexOf(': ') + 2)]),
        );
        return { id: fields['id']!, event: fields['event']!, data: JSON.parse(fields['data']!) };
      }
      const { done, value } = await this.#reader.read();
      if (done) return undefined;
      this.#text += value;
    }
  }

  close(): Promise<void> {
    return this.#reader.cancel();
  }
}

async function topic(name: string, partitions = 1): Promise<void> {
  await admin.hub.topics.create({ name, partitions, replicationFactor: 1, config: {} });
}

it('streams new records with the offsets of all partitions', async () => {
  await topic('live', 2);
  await admin.append('live', 0, [{ value: 'before' }]);
  const client = await TailClient.open('live/tail');
  expect(await client.next()).toMatchObject({ id: '0:1,1:0', event: 'start' });
  await admin.append('live', 1, [{ value: 'a' }]);
  expect(await client.next()).toMatchObject({ id: '0:1,1:1', event: 'record', data: { value: 'a' } });
  await admin.append('live', 0, [{ value: 'b' }]);
  expect(await client.next()).toMatchObject({ id: '0:2,1:1', event: 'record', data: { value: 'b' } });
  await client.close();
});

it('resumes from Last-Event-ID without gaps or duplicates', async () => {
  await topic('resumed', 2);
  await admin.append('resumed', 0, [{ value: 'a' }, { value: 'b' }]);
  const first = await TailClient.open('resumed/tail?from=start');
  await first.next();
  const { id } = (await first.next())!;
  await first.close();
  await admin.append('resumed', 0, [{ value: 'c' }]);
  const second = await TailClient.open('resumed/tail', { 'last-event-id': id });
  expect(await second.next()).toMatchObject({ event: 'start', id: '0:1,1:0' });
  expect(await second.next()).toMatchObject({ data: { value: 'b' } });
  expect(await second.next()).toMatchObject({ data: { value: 'c' } });
  await second.close();
});

it('streams only matching records', async () => {
  await topic('matched');
  const client = await TailClient.open('matched/tail?contains=yes&key=k');
  await client.next();
  await admin.append('matched', 0, [
    { key: 'k', value: 'no' },
    { key: 'l', value: 'yes' },
    { key: 'k', value: 'oh yes' },
  ]);
  expect(await client.next()).toMatchObject({ id: '0:3', data: { value: 'oh yes' } });
  await client.close();
});

it('drops and counts records above the rate limit, or delays them with overflow=wait', async () => {
  await topic('much');
  frozenAtMs = admin.hub.clock.monotonic();
  const dropping = await TailClient.open('much/tail');
  await dropping.next();
  const values = Array.from({ length: 6000 }, (_, index) => ({ value: `${index}` }));
  await admin.append('much', 0, values);
  let received = 0;
  let event = await dropping.next();
  for (; event?.event === 'record'; event = await dropping.next()) received++;
  expect(event).toMatchObject({ event: 'dropped', id: '0:6000', data: { records: 1000 } });
  expect(received).toBe(5000);
  frozenAtMs = undefined;
  await dropping.close();

  const waiting = await TailClient.open('much/tail?from=start&overflow=wait');
  await waiting.next();
  for (const { value } of values) expect((await waiting.next())?.data.value).toBe(value);
  await waiting.close();
});

it('includes new partitions and ends when the topic is deleted', async () => {
  await topic('changing');
  const client = await TailClient.open('changing/tail');
  await client.next();
  await admin.hub.topics.addPartitions('changing', 2);
  await admin.append('changing', 1, [{ value: 'new' }]);
  expect(await client.next()).toMatchObject({ id: '0:0,1:1', data: { partition: 1, value: 'new' } });
  await admin.hub.topics.delete('changing');
  expect(await client.next()).toMatchObject({ event: 'end' });
  expect(await client.next()).toBeUndefined();
});

it('rejects tails above the limit until others close', async () => {
  await topic('popular');
  const clients: TailClient[] = [];
  for (let index = 0; index < 32; index++) clients.push(await TailClient.open('popular/tail'));
  const { status, body, headers } = await admin.call('/api/v1/topics/popular/tail');
  expect([status, body]).toMatchObject([429, { error: { code: 'too_many_requests' } }]);
  expect(headers.get('retry-after')).toBe('1');
  await Promise.all(clients.map((client) => client.close()));
  await expect
    .poll(async () => (await admin.call({ path: '/api/v1/topics/popular/tail', events: 1 })).status, {
      timeout: 15_000,
    })
    .toBe(200);
});

it('shares the tail limit across listeners', async () => {
  await topic('shared');
  const { config } = admin.broker;
  const second = { ...config.listeners[0]!, name: 'second' };
  await admin.broker.reconfigure({ ...config, listeners: [...config.listeners, second] });
  const url = `http://127.0.0.1:${admin.broker.listeners().find(({ name }) => name === 'second')?.port}`;
  const clients: TailClient[] = [];
  for (let index = 0; index < 32; index++) {
    clients.push(await TailClient.open('shared/tail', {}, index % 2 === 0 ? url : admin.url));
  }
  for (const baseUrl of [url, admin.url]) {
    expect((await fetch(`${baseUrl}/api/v1/topics/shared/tail`)).status).toBe(429);
  }
  await Promise.all(clients.map((client) => client.close()));
  await admin.broker.reconfigure(config);
});

it.each(['before', 'after'] as const)(
  'returns 404 if the topic is deleted %s the offset lookup',
  async (when) => {
    await topic('going');
    await admin.append('going', 0, [{ value: 'a' }]);
    const noop = async () => undefined;
    lookupHooks = {
      before: noop,
      after: noop,
      [when]: () => admin.hub.topics.delete('going'),
    };
    const { status, body } = await admin.call('/api/v1/topics/going/tail?from=@2020-01-01');
    lookupHooks = undefined;
    expect([status, body]).toMatchObject([
      404,
      { error: { code: 'not_found', message: 'topic going was deleted' } },
    ]);
  },
);

it('ends on shutdown without delaying it', async () => {
  const stopped = await openAdmin();
  await stopped.hub.topics.create({ name: 't', partitions: 1, replicationFactor: 1, config: {} });
  const client = await TailClient.open('t/tail', {}, stopped.url);
  await client.next();
  const [, event] = await Promise.all([stopped.close(), client.next()]);
  expect(event).toMatchObject({ event: 'end', data: { reason: 'the hub is shutting down' } });
});

it('allows a one-second burst of records and bytes, then refills', () => {
  let nowMs = 0;
  const clock = { now: () => nowMs, monotonic: () => nowMs, setTimer: () => ({ cancel() {} }) };
  const limit = new TailRateLimiter({ recordsPerSecond: 2, bytesPerSecond: 100 }, clock);
  expect(limit.canSend).toBe(true);
  limit.spend(150);
  expect([limit.canSend, limit.waitMs]).toEqual([false, 510]);
  nowMs = 510;
  expect(limit.canSend).toBe(true);
  limit.spend(0);
  limit.spend(0);
  expect([limit.canSend, limit.waitMs]).toEqual([false, 500]);
});

it('ends at the present end with to=end, and names the topic ID', async () => {
  const post = (path, body) =>
    fetch(`${admin.url}/api/v1/${path}`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify(body),
    });
  const { topicId } = await (await post('topics', { topic: 'polled', partitions: 3 })).json();
  async function poll(lastEventId) {
    const client = await TailClient.open('polled/tail?to=end&contains=hit', { 'last-event-id': lastEventId });
    const events = [];
    for (let event = await client.next(); event !== undefined; event = await client.next())
      events.push(event);
    return events;
  }
  const idle = await poll('');
  expect(idle).toMatchObject([
    { event: 'start', data: { topicId } },
    { event: 'end', id: '0:0,1:0,2:0' },
  ]);
  await post('topics/polled/records', { partition: 0, value: 'hit' });
  await post('topics/polled/records', { partition: 2, value: 'other' });
  expect(await poll(idle[1].id)).toMatchObject([
    { event: 'start' },
    { event: 'record', data: { value: 'hit' } },
    { event: 'end', id: '0:1,1:0,2:1' },
  ]);
});
