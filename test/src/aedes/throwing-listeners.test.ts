// Error handling in the emitter.
import { afterAll, beforeAll, expect, it } from 'vitest';
import type { EmittedMessage, LogEmitter } from '../../../src/aedes/log-emitter.ts';
import { type AedesFixture, openAedesFixture, openEmitter } from './aedes-fixture.ts';

let fixture: AedesFixture;
beforeAll(async () => {
  fixture = await openAedesFixture();
});
afterAll(() => fixture.close());

const emit = (mq: LogEmitter, message: EmittedMessage): Promise<Error | undefined> =>
  new Promise((resolve) => mq.emit(message, resolve));

it.each(['thrown/a', '$thrown/a'])(
  "reports a listener's error for %s and still calls other listeners",
  async (topic) => {
    const mq = openEmitter(fixture, { concurrency: 1 });
    const received: unknown[] = [];
    mq.on('+/a', () => {
      throw new Error('mine');
    });
    mq.on(topic, ({ payload }, done) => {
      received.push(payload);
      done();
    });
    const errors = await Promise.all(['1', '2'].map((payload) => emit(mq, { topic, payload })));
    expect(errors.map((error) => error?.message)).toEqual(['mine', 'mine']);
    expect(received).toEqual(['1', '2']);
    expect([mq.current, mq.length]).toEqual([0, 0]);
    await new Promise<void>((resolve) => mq.close(resolve));
  },
);

it('reports an unserializable payload and keeps working', async () => {
  const mq = openEmitter(fixture);
  const circular: { self?: unknown } = {};
  circular.self = circular;
  expect(await emit(mq, { topic: 'circular', payload: circular })).toBeInstanceOf(TypeError);
  expect(await emit(mq, { topic: 'circular', payload: 'x' })).toBeUndefined();
  await new Promise<void>((resolve) => mq.close(resolve));
});
