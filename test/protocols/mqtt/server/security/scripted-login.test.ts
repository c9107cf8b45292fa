// Deadlines, expiry and hooks, with a scripted authenticator and a manual clock.

import { once } from 'node:events';
import { connectAsync } from 'mqtt';
import { expect, it } from 'vitest';
import type { Hooks } from '../../../../../protocols/mqtt/hooks.ts';
import type { Authenticator } from '../../../../../protocols/port/index.ts';
import { pollSockets } from '../../../../../storage/base/event-loop.ts';
import { connectPacket, publish, subscribe } from '../../../../helpers/mqtt-operations.ts';
import { untilTrue } from '../../../../helpers/wait.ts';
import { serve } from '../../front-end-fixture.ts';
import { credentials, expectIdle, receive } from './fixture.ts';

const LIFETIME_MS = 40 * 24 * 60 * 60 * 1000;

/** By default only `alice` can log in, for LIFETIME_MS. */
async function serveWith(overrides: Partial<Authenticator> = {}, hooks: Hooks = {}) {
  const serving = await serve(
    { sysIntervalMs: 0 },
    100,
    { auth: ['plain', 'scram-sha-256'], anonymous: true },
    hooks,
  );
  const { hub } = serving;
  const password: Authenticator['password'] = async (origin, name) =>
    name === 'alice'
      ? { principal: { ...origin, name }, expiresAtMs: hub.clock.now() + LIFETIME_MS, isValid: () => true }
      : { failed: 'credentials' };
  Object.assign(hub, { authenticator: { ...hub.authenticator, password, ...overrides } });
  return serving;
}

it('disconnects a client when its credentials expire, and publishes its will', async () => {
  const { hub, client } = await serveWith();
  const alice = await client(5, { ...credentials('alice'), will: { topic: 'will', payload: 'x' } });
  hub.clock.advance(LIFETIME_MS - 1);
  await expectIdle(alice);
  const watcher = await client(5);
  await subscribe(watcher, 'will');
  hub.clock.advance(1);
  expect(await alice.end()).toMatchObject([{ cmd: 'disconnect', reasonCode: 0x87 }]);
  expect(await receive(watcher)).toEqual(['will']);
});

it('applies the CONNECT deadline to an unfinished SCRAM exchange', async () => {
  const { hub, raw, frontEnd } = await serveWith({
    scram: () => ({ step: async () => ({ reply: Buffer.from('r') }) }),
  });
  const client = await raw(5);
  client.send(connectPacket(5, { properties: { authenticationMethod: 'SCRAM-SHA-256' } }));
  await client.expect('auth');
  hub.clock.advance(10_000);
  expect(await client.end()).toEqual([]);
  expect(frontEnd.counters.connectTimeouts).toBe(1);
});

it('lets MQTT.js with default options reconnect after a full login queue', async () => {
  const principal = { name: 'alice', listener: 'mqtt', remoteAddress: '127.0.0.1' };
  const outcomes = [{ failed: 'busy' }, { failed: 'busy' }, { principal, isValid: () => true }];
  const { port } = await serveWith({ password: async () => outcomes.shift() });
  const client = await connectAsync(`mqtt://127.0.0.1:${port}`, {
    username: 'alice',
    password: 'secret',
    reconnectPeriod: 1,
  });
  await client.endAsync();
  expect(outcomes).toEqual([]);
});

async function queuedLogin() {
  let signal: AbortSignal | undefined;
  const serving = await serveWith({
    password(_origin, _user, _password, abort) {
      signal = abort;
      return new Promise(() => {});
    },
  });
  const pending = await serving.raw(5);
  pending.send(connectPacket(5, credentials('alice')));
  await untilTrue(() => signal !== undefined);
  return { ...serving, pending, signal: signal! };
}

it('cancels a queued password check when the client disconnects', async () => {
  const { pending, signal } = await queuedLogin();
  pending.socket.end();
  await once(signal, 'abort');
  expect(await pending.end()).toEqual([]);
});

it('bounds the input and the duration of a queued password check', async () => {
  const { pending, signal, frontEnd, hub, expectAlive } = await queuedLogin();
  pending.send(Buffer.alloc(4 * 1024 * 1024));
  await untilTrue(() => frontEnd.counters.bytesReceived > 64 * 1024);
  await expectAlive();
  expect(frontEnd.counters.bytesReceived).toBeLessThan(130 * 1024);
  hub.clock.advance(59_999);
  await pollSockets();
  expect(signal.aborted).toBe(false);
  hub.clock.advance(1);
  await new Promise((resolve) => signal.addEventListener('abort', resolve));
});

it('does not let a hook admit or rename a client on a listener with auth', async () => {
  const { hub, client } = await serveWith({}, { authenticate: () => ({ principal: 'root' }) });
  const names: string[] = [];
  hub.denied.add('write secret');
  hub.access.denied = ({ name }) => void names.push(name);
  expect((await client(5, credentials('root'))).connack.reasonCode).toBe(0x86);
  await publish(await client(5, credentials('alice')), 'secret');
  await publish(await client(5), 'secret');
  expect(names).toEqual(['alice', 'ANONYMOUS']);
});

it('lets a hook refuse a verified user', async () => {
  const { client } = await serveWith(
    {},
    { authenticate: ({ user }) => (user === 'alice' ? { refusal: 0x8a } : {}) },
  );
  expect((await client(5, credentials('alice'))).connack.reasonCode).toBe(0x8a);
});
