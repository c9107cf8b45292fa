// Will Delay Interval across session expiry, reconnects and restarts (section 3.1.3.2.2).
import { describe, expect, it, onTestFinished } from 'vitest';
import type { MqttFrontEnd } from '../../../../../protocols/mqtt/front-end.ts';
import { createMqttFrontEnd } from '../../../../../protocols/mqtt/front-end.ts';
import type { Principal } from '../../../../../protocols/port/index.ts';
import { FakeHub } from '../../../../helpers/fake-mqtt-hub.ts';
import { connectPacket } from '../../../../helpers/mqtt-operations.ts';
import type { RawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { rawMqtt } from '../../../../helpers/raw-mqtt.ts';
import { turns } from '../../../../helpers/turns.ts';
import { untilTrue } from '../../../../helpers/wait.ts';

interface DeviceOptions {
  readonly delaySeconds?: number;
  readonly expirySeconds?: number;
  readonly clean?: boolean;
  readonly withWill?: boolean;
  readonly retain?: boolean;
}

class TestBroker {
  readonly hub = new FakeHub();
  frontEnd: MqttFrontEnd = createMqttFrontEnd(this.hub);
  #port = 0;

  static async started(): Promise<TestBroker> {
    const started = new TestBroker();
    started.hub.topics.getOrCreate('wills');
    await started.start();
    onTestFinished(() => started.frontEnd.close());
    return started;
  }

  /** Starts a new front end. Leaving the previous one open simulates a crash. */
  async start(): Promise<void> {
    const hooks = { authenticate: () => ({ principal: 'alice' }) };
    this.frontEnd = createMqttFrontEnd(this.hub, {}, hooks);
    const { frontEnd } = this;
    onTestFinished(() => frontEnd.close());
    const listener = { name: 'mqtt', host: '127.0.0.1', port: 0, connectionsMax: 100 };
    this.#port = (await frontEnd.listen(listener)).port;
  }

  async device(options: DeviceOptions = {}): Promise<RawMqtt> {
    const {
      delaySeconds = 10,
      expirySeconds = 100,
      clean = false,
      withWill = true,
      retain = false,
    } = options;
    const client = await rawMqtt(this.#port, 5);
    const properties = { willDelayInterval: delaySeconds };
    const will = { topic: 'wills/device', payload: Buffer.from('gone'), qos: 1 as const, retain, properties };
    client.send(
      connectPacket(5, {
        clientId: 'device',
        clean,
        properties: { sessionExpiryInterval: expirySeconds },
        ...(withWill ? { will } : {}),
      }),
    );
    await client.expect('connack');
    return client;
  }

  /** Drops the connection and waits for the session to be stored. */
  async dropConnection(client: RawMqtt): Promise<void> {
    client.socket.destroy();
    await this.settle();
  }

  async settle(): Promise<void> {
    await turns(20);
  }

  async advanceSeconds(seconds: number): Promise<void> {
    this.hub.clock.advance(seconds * 1000);
    await this.settle();
  }

  get published(): number {
    return this.hub.topics.partition('wills', 0)!.logEndOffset;
  }
}

describe('a will with a delay', () => {
  it('is published when the delay has passed, once', async () => {
    const hub = await TestBroker.started();
    await hub.dropConnection(await hub.device());
    await hub.advanceSeconds(9);
    expect(hub.published).toBe(0);
    await hub.advanceSeconds(1);
    expect(hub.published).toBe(1);
    await hub.advanceSeconds(1000);
    expect(hub.published).toBe(1);
  });

  it('is cancelled by a reconnect within the delay [MQTT-3.1.3-9]', async () => {
    const hub = await TestBroker.started();
    await hub.dropConnection(await hub.device());
    await hub.advanceSeconds(9);
    await hub.device({ withWill: false });
    await hub.advanceSeconds(50);
    expect(hub.published).toBe(0);
  });

  it('restarts its delay on the next connection loss', async () => {
    const hub = await TestBroker.started();
    await hub.dropConnection(await hub.device());
    await hub.advanceSeconds(9);
    await hub.dropConnection(await hub.device());
    await hub.advanceSeconds(9);
    expect(hub.published).toBe(0);
    await hub.advanceSeconds(1);
    expect(hub.published).toBe(1);
  });

  it.each([
    ['expires first', { delaySeconds: 10, expirySeconds: 5 }, 5],
    ['ends with its connection', { delaySeconds: 10, expirySeconds: 0 }, 0],
  ])('is published early if the session %s', async (_label, options, afterSeconds) => {
    const hub = await TestBroker.started();
    await hub.dropConnection(await hub.device(options));
    if (afterSeconds > 0) {
      await hub.advanceSeconds(afterSeconds - 1);
      expect(hub.published).toBe(0);
      await hub.advanceSeconds(1);
    }
    await untilTrue(() => hub.published === 1);
    await hub.advanceSeconds(100);
    expect(hub.published).toBe(1);
  });

  it('is not published when a takeover resumes the session', async () => {
    const hub = await TestBroker.started();
    const first = await hub.device();
    await hub.device({ withWill: false });
    expect(await first.expect('disconnect')).toMatchObject({ reasonCode: 0x8e });
    await hub.advanceSeconds(50);
    expect(hub.published).toBe(0);
  });

  it('is published when a takeover uses Clean Start', async () => {
    const hub = await TestBroker.started();
    await hub.device();
    await hub.device({ clean: true, withWill: false });
    await untilTrue(() => hub.published === 1);
    await hub.advanceSeconds(50);
    expect(hub.published).toBe(1);
  });

  it('is not published after DISCONNECT, and is after DISCONNECT with will', async () => {
    const hub = await TestBroker.started();
    const first = await hub.device();
    first.send({ cmd: 'disconnect' });
    await first.end();
    await hub.advanceSeconds(50);
    expect(hub.published).toBe(0);
    const second = await hub.device();
    second.send({ cmd: 'disconnect', reasonCode: 4 });
    await second.end();
    await hub.settle();
    await hub.advanceSeconds(10);
    expect(hub.published).toBe(1);
  });

  it('keeps its deadline across a restart', async () => {
    const hub = await TestBroker.started();
    await hub.dropConnection(await hub.device());
    await hub.advanceSeconds(4);
    await hub.frontEnd.close();
    await hub.start();
    await hub.advanceSeconds(5);
    expect(hub.published).toBe(0);
    await hub.advanceSeconds(1);
    expect(hub.published).toBe(1);
  });

  it('is published after a crash of the hub, counted from the next start', async () => {
    const hub = await TestBroker.started();
    await hub.device();
    await hub.start();
    await hub.advanceSeconds(9);
    expect(hub.published).toBe(0);
    await hub.advanceSeconds(1);
    expect(hub.published).toBe(1);
  });

  it('may be retained', async () => {
    const hub = await TestBroker.started();
    await hub.dropConnection(await hub.device({ retain: true }));
    await hub.advanceSeconds(10);
    expect(hub.frontEnd.retained.count).toBe(1);
  });
});

it('a will without a delay is published at once, and not again by the next start', async () => {
  const hub = await TestBroker.started();
  await hub.dropConnection(await hub.device({ delaySeconds: 0 }));
  await untilTrue(() => hub.published === 1);
  await hub.settle();
  await hub.start();
  await hub.advanceSeconds(1000);
  expect(hub.published).toBe(1);
});

it('a will without a delay is published on startup if its client was connected during a crash', async () => {
  const hub = await TestBroker.started();
  await hub.device({ delaySeconds: 0 });
  await hub.start();
  await hub.advanceSeconds(0);
  expect(hub.published).toBe(1);
});

it('a will is authorized as its original principal after a restart', async () => {
  const hub = await TestBroker.started();
  await hub.dropConnection(await hub.device());
  await hub.frontEnd.close();
  await hub.start();
  const principals: Principal[] = [];
  const { access } = hub.hub;
  Object.defineProperty(access, 'enforced', { value: true });
  Object.assign(access, {
    allowsMqtt: (principal: Principal) => {
      principals.push(principal);
      return true;
    },
  });
  await hub.advanceSeconds(10);
  expect(hub.published).toBe(1);
  expect(principals).toMatchObject([{ name: 'alice', listener: 'mqtt', remoteAddress: '127.0.0.1' }]);
});

describe('the will of a clean session', () => {
  const CLEAN = { clean: true, expirySeconds: 0 };

  it('is published once after a crash, before clients can connect', async () => {
    const hub = await TestBroker.started();
    await hub.device({ ...CLEAN, retain: true });
    expect(hub.frontEnd.messaging?.sessions.count).toBe(0);
    await hub.start();
    expect(hub.published).toBe(1);
    await hub.start();
    expect([hub.published, hub.frontEnd.retained.count]).toEqual([1, 1]);
  });

  it('is not published by a crash after DISCONNECT', async () => {
    const hub = await TestBroker.started();
    const device = await hub.device(CLEAN);
    device.send({ cmd: 'disconnect' });
    await device.end();
    await hub.settle();
    await hub.start();
    expect(hub.published).toBe(0);
  });

  it('stays stored when the connection that it took over releases its own will', async () => {
    const hub = await TestBroker.started();
    await hub.device(CLEAN);
    await hub.device(CLEAN);
    await hub.settle();
    expect(hub.published).toBe(1);
    await hub.start();
    expect(hub.published).toBe(2);
  });
});

describe.each([
  ['a clean session', { clean: true, expirySeconds: 0 }],
  ['a persistent session', { delaySeconds: 0 }],
  ['a session with a will delay', { delaySeconds: 10 }],
])('a will of %s whose append is refused', (_name, options) => {
  async function withRefusedWill() {
    const broker = await TestBroker.started();
    const partition = broker.hub.topics.partition('wills', 0)!;
    const device = await broker.device(options);
    partition.rejection = { refused: 'storage', message: 'the disk is full' };
    await broker.dropConnection(device);
    await broker.advanceSeconds(options.delaySeconds ?? 0);
    const freeSpace = () => {
      partition.rejection = undefined;
    };
    return { broker, freeSpace };
  }

  it('is published once when appends succeed again', async () => {
    const { broker, freeSpace } = await withRefusedWill();
    await broker.advanceSeconds(3000);
    freeSpace();
    await broker.advanceSeconds(2);
    expect(broker.published).toBe(1);
    await broker.start();
    await broker.advanceSeconds(1000);
    expect(broker.published).toBe(1);
  });

  it('is published after a restart', async () => {
    const { broker, freeSpace } = await withRefusedWill();
    await broker.frontEnd.close();
    await broker.start();
    await broker.frontEnd.close();
    freeSpace();
    await broker.start();
    expect(broker.published).toBe(1);
  });

  it("precedes its client's next CONNACK", async () => {
    const { broker, freeSpace } = await withRefusedWill();
    await expect(broker.device({ ...options, withWill: false })).rejects.toThrow();
    freeSpace();
    await broker.device({ ...options, withWill: false });
    expect(broker.published).toBe(1);
  });

  it('outlasts a CONNECT that is refused', async () => {
    const { broker, freeSpace } = await withRefusedWill();
    await broker.advanceSeconds(60);
    const sessions = broker.hub.stateLog('__mqtt_sessions');
    sessions.rejection = { refused: 'disk-full', message: 'the disk is full' };
    await expect(broker.device()).rejects.toThrow();
    sessions.rejection = undefined;
    freeSpace();
    await broker.advanceSeconds(2);
    expect(broker.published).toBe(1);
  });

  it('is dropped if its client returns after five seconds', async () => {
    const { broker, freeSpace } = await withRefusedWill();
    await broker.advanceSeconds(5);
    await broker.device({ ...options, withWill: false });
    freeSpace();
    await broker.advanceSeconds(10);
    await broker.start();
    expect(broker.published).toBe(0);
  });
});
