// The API's support for asking first: the retention preview, `createTopic=false` and plain validation messages.
import { randomBytes } from 'node:crypto';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { Site } from '../../../browser/site.ts';

const site = new Site(false);
const DAY_MS = 86_400_000;

beforeAll(() => site.start());
afterAll(() => site.close());

it('counts the records beyond a size or an age limit', async () => {
  const producer = await site.producer();
  const config = { 'segment.bytes': 1024, 'retention.ms': -1 };
  await site.api('topics', { topic: 't', partitions: 1, config });
  for (let days = 9; days >= 0; days--) {
    const message = { value: randomBytes(700), timestamp: `${Date.now() - days * DAY_MS}` };
    await producer.send({ topic: 't', messages: [message] });
  }
  const { bytes } = await site.api('topics/t');
  const excess = async (query: string) =>
    (await site.api(`topics/t/retention-preview?${query}`)).excessRecords;
  expect(await site.api('topics/t/retention-preview')).toEqual({
    records: 10,
    excessRecords: 0,
    recordsBound: 'exact',
  });
  expect(await excess(`ms=${6.5 * DAY_MS}`)).toBe(0);
  expect(await excess('ms=0')).toBe(10);
  expect(await excess(`bytes=${bytes}`)).toBe(0);
  expect(await excess('bytes=100')).toBe(9);
  expect(await excess(`ms=${6.5 * DAY_MS}&bytes=100`)).toBe(9);
});

it('creates no topic with createTopic=false', async () => {
  for (const [path, body] of [
    ['topics/absent/records', { value: '1' }],
    ['mqtt/publish', { topic: 'absent/1', payload: '1' }],
    ['mqtt/publish', { topic: 'device/7/state', payload: '1' }],
  ] as const)
    await expect(site.api(`${path}?createTopic=false`, body)).rejects.toThrow('not_found');
  expect((await site.api('topics?internal=false')).items.map(({ topic }) => topic)).toEqual(['t']);
  await site.api('mqtt/publish?other=1', { topic: 'absent/1', payload: '1' });
  await site.api('topics/absent/records?createTopic=false', { value: '1' });
  expect(await site.api('topics/absent')).toMatchObject({ records: 2 });
});

it.each([
  ['topics', {}, 'topic: is required'],
  ['topics', { topic: 'a', partitions: 0 }, 'partitions: must be at least 1'],
  ['topics', { topic: 'a', partitions: 1.5 }, 'partitions: must be a whole number'],
  ['mqtt/publish', { topic: '', payload: '' }, 'topic: must not be empty'],
  ['mqtt/publish', { topic: 'a', payload: '', payloadEncoding: 'hex' }, 'must be one of utf8, base64'],
])('explains an invalid request to %s with %j', async (path, body, message) => {
  await expect(site.api(path, body)).rejects.toThrow(message);
});
