// Commands with an expiry or a delay, on a gateway that sleeps, is switched off and loses power.
import { mkdirSync } from 'node:fs';
import { describe, expect, it, onTestFinished } from 'vitest';
import { SYSTEM_CLOCK } from '../../src/hub/clock.ts';
import { SkippingClock } from '../helpers/clocks.ts';
import { FaultyFileSystem, seededRandom } from '../helpers/faulty-file-system.ts';
import { startHub, type TestHub } from '../helpers/hub.ts';
import { connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { turns } from '../helpers/turns.ts';
import { delayRecords, untilSummary, valuesOf } from '../src/features/delayed/fixture.ts';
import { copyAsIfKilled, suspendFileWatch, temporaryDirectory } from '../src/hub/hub-fixture.ts';

const MINUTE = 60_000;
const HOUR = 60 * MINUTE;
const WEEKEND = 63 * HOUR;
const TOPIC = 'plant/valve';
const SESSION = { clientId: 'valve', clean: false, properties: { sessionExpiryInterval: 0xffff_ffff } };

class Gateway {
  readonly #toml: string;
  #directory = temporaryDirectory();
  #files = new FaultyFileSystem([`${this.#directory}/data`]);
  #running!: TestHub;
  #clock = new SkippingClock();
  #errorMs = 0;

  constructor(flushMessages: number, mqtt = '') {
    this.#toml = withShippedSettings(`
[topics]
state_partitions = 1
partitions = 1
[storage]
scrub_interval = "0s"
flush_interval = "1h"
flush_messages = ${flushMessages}
[mqtt]
delayed_publish = true
${mqtt}`);
  }

  get hub() {
    return this.#running.broker.hub;
  }

  get trueMs(): number {
    return this.#clock.now() - this.#errorMs;
  }

  async start(): Promise<this> {
    suspendFileWatch();
    mkdirSync(`${this.#directory}/data`);
    await this.#boot();
    await this.hub.topics.create({ name: 'plant', partitions: 1, replicationFactor: 1, config: {} });
    const device = await connect(this.#running.mqttPort, SESSION);
    await subscribe(device, TOPIC);
    device.send({ cmd: 'disconnect' });
    await device.end();
    return this;
  }

  run(durationMs: number): void {
    this.#clock.skip(durationMs);
  }

  /** The monotonic clock stands still. */
  sleep(durationMs: number): void {
    this.#clock.skewMs += durationMs;
  }

  setError(errorMs: number): void {
    this.#clock.skewMs += errorMs - this.#errorMs;
    this.#errorMs = errorMs;
  }

  async restart(ending: 'stop' | 'power cut', downtimeMs: number, clock?: 'unset'): Promise<void> {
    if (ending === 'power cut') {
      const copy = copyAsIfKilled(this.#directory);
      const image = [...this.#files.durableImage()].map(
        ([path, bytes]) => [path.replace(this.#directory, copy), bytes] as const,
      );
      this.#files = FaultyFileSystem.of(new Map(image), this.#clock.now());
      this.#directory = copy;
    }
    await this.#running.stop();
    const trueMs = this.trueMs + downtimeMs;
    this.#errorMs = clock === 'unset' ? 5000 - trueMs : 0;
    this.#clock = new SkippingClock();
    this.#clock.skewMs = trueMs + this.#errorMs - SYSTEM_CLOCK.now();
    await this.#boot();
  }

  /** Sends a retained command, and waits until it is durable. */
  async send(payload: string, expiryMs?: number): Promise<void> {
    await this.#publish(
      TOPIC,
      payload,
      expiryMs === undefined ? {} : { messageExpiryInterval: expiryMs / 1000 },
    );
    await this.hub.topics.partition('plant', 0)!.log!.flush();
  }

  delay(payload: string, delayMs: number): Promise<void> {
    return this.#publish(`$delayed/${delayMs / 1000}/${TOPIC}`, payload, {});
  }

  /** The messages that the device's session or a new subscription receives. Nothing is acknowledged. */
  async received(by: 'session' | 'subscription'): Promise<string[]> {
    const { mqttPort } = this.#running;
    const device = await connect(mqttPort, by === 'session' ? SESSION : {});
    if (by === 'subscription') await subscribe(device, TOPIC);
    await publish(await connect(mqttPort), TOPIC, { payload: 'end' });
    const payloads: string[] = [];
    while (payloads.at(-1) !== 'end') payloads.push(String((await device.expect('publish')).payload));
    return payloads.slice(0, -1);
  }

  async #publish(topic: string, payload: string, properties: object): Promise<void> {
    const sender = await connect(this.#running.mqttPort);
    expect((await publish(sender, topic, { payload, retain: true, properties })) ?? 0).toBeLessThan(0x80);
    sender.socket.destroy();
  }

  async #boot(): Promise<void> {
    const clock = this.#clock;
    this.#files.now = () => clock.now();
    const running = await startHub(this.#directory, this.#toml, { clock, fileSystem: this.#files.process() });
    onTestFinished(() => running.stop());
    this.#running = running;
  }
}

const ABSENCES: Record<string, (gateway: Gateway) => Promise<void> | void> = {
  'a weekend off': (gateway) => gateway.restart('stop', WEEKEND),
  'a weekend without power': (gateway) => gateway.restart('power cut', WEEKEND),
  'eight hours of sleep': (gateway) => gateway.sleep(8 * HOUR),
  'eight hours of sleep and an accepted clock'(gateway) {
    gateway.sleep(8 * HOUR);
    gateway.hub.clock.guard!.accept();
  },
  async 'a weekend without power and a boot in 1970'(gateway) {
    await gateway.restart('power cut', WEEKEND, 'unset');
    gateway.setError(0);
  },
};

describe.each(Object.entries(ABSENCES))('after %s', (_, beAbsent) => {
  it('an expired command is neither queued nor retained', async () => {
    const gateway = await new Gateway(1).start();
    gateway.run(5 * MINUTE);
    await gateway.send('lasting', 2 * WEEKEND);
    await gateway.send('open', 5 * MINUTE);
    await beAbsent(gateway);
    expect(await gateway.received('session')).toEqual(['lasting']);
    expect(await gateway.received('subscription')).toEqual([]);
  });

  it('an overdue command leaves before a new one', async () => {
    const gateway = await new Gateway(1).start();
    await gateway.delay('off', 2 * HOUR);
    await beAbsent(gateway);
    await gateway.delay('on', 0);
    await untilSummary(gateway.hub, { pending: 0 });
    expect(await gateway.received('session')).toEqual(['off', 'on']);
    expect(await gateway.received('subscription')).toEqual(['on']);
  });
});

it('applies mqtt.queue_age_max after a weekend off', async () => {
  const gateway = await new Gateway(1, 'queue_age_max = "5m"').start();
  await gateway.send('open');
  await gateway.restart('stop', WEEKEND);
  expect(await gateway.received('session')).toEqual([]);
});

it('withholds a retained message while the clock is ahead, but does not delete it', async () => {
  const gateway = await new Gateway(1).start();
  await gateway.send('open', HOUR);
  gateway.setError(WEEKEND);
  gateway.run(10 * MINUTE);
  expect(await gateway.received('subscription')).toEqual([]);
  gateway.setError(0);
  expect(await gateway.received('subscription')).toEqual(['open']);
});

it('orders overdue messages by their corrected due times', async () => {
  const gateway = await new Gateway(1).start();
  await gateway.delay('second', WEEKEND + 2 * HOUR);
  await gateway.delay('fourth', WEEKEND + 4 * HOUR);
  await gateway.restart('stop', WEEKEND, 'unset');
  await gateway.delay('third', 3 * HOUR);
  gateway.setError(0);
  gateway.hub.clock.guard!.accept();
  const { items } = await gateway.hub.delays!.queue!.list({ limit: 3, matches: () => true });
  expect(items.map(({ dueMs }) => Math.round((dueMs - gateway.trueMs) / HOUR)).sort()).toEqual([2, 3, 4]);
  gateway.setError(90 * MINUTE);
  await gateway.delay('first', HOUR);
  gateway.setError(0);
  await gateway.restart('stop', 0);
  gateway.run(65 * MINUTE);
  await untilSummary(gateway.hub, { pending: 3 });
  await gateway.restart('stop', 8 * HOUR);
  await untilSummary(gateway.hub, { pending: 0 });
  expect(await valuesOf(gateway.hub, 'plant')).toEqual(['first', 'second', 'third', 'fourth']);
});

describe.each([
  ['strict', 1],
  ['relaxed', 1_000_000],
])('with %s flushing', (_, flushMessages) => {
  it.each(['mqtt', 'kafka'])(
    'a delayed %s command survives a power cut just after its due time',
    async (protocol) => {
      const gateway = await new Gateway(flushMessages).start();
      if (protocol === 'mqtt') await gateway.delay('close', MINUTE);
      else await delayRecords(gateway.hub, 'plant', gateway.trueMs + MINUTE, ['close']);
      gateway.run(MINUTE);
      await untilSummary(gateway.hub, { delivered: 1 });
      await gateway.restart('power cut', 0);
      expect(await valuesOf(gateway.hub, 'plant')).toEqual(['close']);
      if (protocol === 'mqtt') expect(await gateway.received('subscription')).toEqual(['close']);
    },
  );

  // Time passes in whole hours and every deadline lies between two, so the real time that a run takes decides nothing.
  it.each([1, 2, 3])(
    'history %i delivers each delay once and in due order, and nothing expired',
    async (seed) => {
      const random = seededRandom(seed);
      const below = (count: number) => Math.floor(random() * count);
      const gateway = await new Gateway(flushMessages).start();
      const delays: { payload: string; atMs: number }[] = [];
      const expiries: typeof delays = [];
      const absences = Object.values(ABSENCES);
      for (let step = 0; step < 8; step++) {
        const durationMs = below(150) * HOUR + (20 + 3 * step) * MINUTE;
        delays.push({ payload: `delayed ${step}`, atMs: gateway.trueMs + durationMs });
        await gateway.delay(`delayed ${step}`, durationMs);
        expiries.push({ payload: `expiring ${step}`, atMs: gateway.trueMs + durationMs });
        await gateway.send(`expiring ${step}`, durationMs);
        await absences[below(absences.length)]!(gateway);
        // This cut can fall anywhere in a delivery.
        gateway.run(500);
        await turns(below(60));
        if (below(2) === 0) await gateway.restart('power cut', 0);
      }
      const due = delays.filter(({ atMs }) => atMs <= gateway.trueMs).sort((a, b) => a.atMs - b.atMs);
      const live = expiries.filter(({ atMs }) => atMs > gateway.trueMs);
      await untilSummary(gateway.hub, { pending: delays.length - due.length });
      await gateway.restart('power cut', 0);
      const received = await gateway.received('session');
      expect(received.filter((payload) => payload.startsWith('delayed'))).toEqual(
        due.map(({ payload }) => payload),
      );
      expect(received.filter((payload) => payload.startsWith('expiring'))).toEqual(
        live.map(({ payload }) => payload),
      );
    },
  );
});
