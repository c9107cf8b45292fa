// Which topics an erasure covers, when it refuses, and what readers find afterwards.
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { LogScanner } from '../../../src/admin/commands/log-scan.ts';
import { startCluster } from '../../helpers/cluster.ts';
import { mqttJsOn } from '../../helpers/mqtt-clients.ts';
import { startSecureHub } from '../../helpers/secure-hub.ts';
import { eventually } from '../../helpers/wait.ts';
import { captureCommand } from '../cli/run-command.ts';
import { type Fleet, rule, startFleet } from '../customers/fixture.ts';
import { kafkaOf } from './fixture.ts';

const MODES = ['one node', 'replicated'] as const;

async function startOpenHub(mode: (typeof MODES)[number], toml = '') {
  let adminUrl: string;
  let mqttPort: number;
  const listener = (name: string) =>
    `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\n`;
  if (mode === 'one node') {
    const { port, stop } = await startSecureHub(
      `server.data_dir = "data"\n${listener('http')}${listener('mqtt')}${toml}`,
    );
    onTestFinished(stop);
    [adminUrl, mqttPort] = [`http://127.0.0.1:${port('http')}`, port('mqtt')];
  } else {
    const cluster = await startCluster({ toml: `${listener('mqtt')}${toml}` });
    onTestFinished(() => cluster.stop());
    [adminUrl, mqttPort] = [cluster.nodes[2].adminUrl, cluster.nodes[0].mqttPort];
  }
  const polylog = (command: string) =>
    captureCommand(command, '', { environment: { POLYLOG_ADMIN: adminUrl } });
  async function connect(clientId: string) {
    const client = await mqttJsOn(mqttPort, 5, { clientId });
    onTestFinished(() => void client.end(true));
    await eventually(async () =>
      expect(await polylog(`devices show ${clientId}`)).toMatchObject({ exitCode: 0 }),
    );
    return client;
  }
  return { polylog, connect };
}

const consume = async ({ polylog }: Pick<Fleet, 'polylog'>, operands: string): Promise<string[]> =>
  (await polylog(`consume ${operands} --format %v`)).out.split('\n').filter(Boolean).sort();

describe.each(MODES)('%s', { timeout: 120_000 }, (mode) => {
  test('refuses a device whose topics the hub cannot tell, but not one that has never published', async () => {
    const hub = await startOpenHub(mode);
    const [boiler, gateway] = [await hub.connect('boiler-7'), await hub.connect('gateway')];
    await hub.connect('valve-1');
    await hub.connect('valve-2');
    await boiler.publishAsync('plant/boiler-7/temp', '81', { qos: 1 });
    await gateway.publishAsync('plant/valve-2/flow', '3', { qos: 1 });
    await gateway.publishAsync('commands/valve-1', 'open', { qos: 1 });
    for (const name of ['boiler-7', 'valve-2'])
      expect(await hub.polylog(`devices erase ${name} --yes`)).toMatchObject({
        exitCode: 1,
        out: '',
        err: expect.stringContaining(
          '[device_topics] in the configuration, such as readings = ["plant/{user}/#"]',
        ),
      });
    expect((await hub.polylog('devices erase valve-1 --yes')).out).toContain(
      'Devices erased: 1.\nRecords erased: 1.\n',
    );
    expect(await consume(hub, 'commands')).toEqual([]);
    expect(await consume(hub, 'plant')).toEqual(['3', '81']);
  });

  test('erases the topics that the configuration names, and leaves a shared topic only with --partial', async () => {
    const hub = await startOpenHub(mode, '[device_topics]\nreadings = ["plant/{user}/#"]\n');
    const [first, second] = [await hub.connect('boiler-7'), await hub.connect('boiler-8')];
    await first.publishAsync('plant/boiler-7/temp', '81', { qos: 1 });
    await second.publishAsync('plant/boiler-8/temp', '82', { qos: 1 });
    await second.publishAsync('alarms', 'hot', { qos: 1 });
    expect((await hub.polylog('devices erase boiler-7')).out).toContain(
      'Records found: 1.\nNothing was erased',
    );
    expect((await hub.polylog('devices erase boiler-7 --yes')).out).toContain('Records erased: 1.');
    expect((await hub.polylog('devices erase boiler-8 --yes')).err).toMatch(
      /a message on "alarms".*--partial/,
    );
    expect(await consume(hub, 'plant')).toEqual(['82']);
    expect(await hub.polylog('devices erase boiler-8 --yes --partial')).toMatchObject({ exitCode: 0 });
    expect([await consume(hub, 'plant'), await consume(hub, 'alarms')]).toEqual([[], ['hot']]);
  });

  test("erases the topics of a rule with {device}, and refuses if they could be someone else's", async () => {
    const rules = ['alarms/{device}/#', 'status/+/{device}'].map((filter) => rule('*', 'read', filter));
    const fleet = await startFleet(mode, { toml: rules.join('') });
    const admin = await fleet.device('admin');
    for (const topic of ['alarms/a-1/door', 'alarms/a-10/a-1', 'status/a-10/b-1', 'orders/17'])
      await admin.publishAsync(topic, topic, { qos: 1 });
    expect(await fleet.polylog('devices assign a-1 --customer borg --erase')).toMatchObject({
      exitCode: 0,
      out: expect.stringContaining('Records erased: 1.'),
    });
    expect(await consume(fleet, 'alarms')).toEqual(['alarms/a-10/a-1']);

    await fleet.add(['orders']);
    await fleet.polylog('access allow * read --mqtt {device}/#');
    for (const [command, filter] of [
      ['erase orders --yes', '{device}/#'],
      ['erase b-1 --yes', 'status/+/{device}'],
      ['assign b-1 --customer acme --erase', 'status/+/{device}'],
    ])
      expect(await fleet.polylog(`devices ${command}`)).toMatchObject({
        exitCode: 1,
        err: expect.stringContaining(`The rule for "${filter}"`),
      });
    expect((await fleet.polylog('devices assign b-1 --customer acme --erase --partial')).err).toContain(
      'no erasure reaches',
    );
    expect(await fleet.polylog('devices erase orders b-1 --yes --partial')).toMatchObject({ exitCode: 0 });
    expect((await fleet.customers())['b-1']).toBe('borg');
    expect([await consume(fleet, 'orders'), await consume(fleet, 'status')]).toEqual([
      ['orders/17'],
      ['status/a-10/b-1'],
    ]);
  });

  test('a search that runs out of time refuses, unless the rules confine the device to its own topics', async () => {
    const fleet = await startFleet(mode, { toml: rule('a-1', 'write', 'alarms') });
    await (await fleet.device('a-1')).publishAsync('alarms', 'hot', { qos: 1 });
    await (await fleet.device('b-1')).publishAsync('readings/b-1', '1', { qos: 1 });
    const outOfTime = vi.spyOn(LogScanner.prototype, 'isExhausted', 'get').mockReturnValue(true);
    onTestFinished(() => outOfTime.mockRestore());
    expect(await fleet.polylog('devices erase a-1 --yes')).toMatchObject({
      exitCode: 1,
      err: expect.stringMatching(/"a-1" may publish to other topics.*--partial/),
    });
    for (const operands of ['a-1 --partial', 'b-1'])
      expect((await fleet.polylog(`devices erase ${operands} --yes`)).out).toContain('erased: at least 0');
    expect([await consume(fleet, 'alarms'), await consume(fleet, 'readings')]).toEqual([['hot'], []]);
  });

  test('erases a reject that has lost its key to protect another customer, and only with its own device', async () => {
    const mapping = (topic: string) =>
      `[[mapping]]\nmatch = "${topic}/{truck}/{meter}"\ntopic = "${topic}"\nkey = "{truck}/{meter}"\n`;
    const fleet = await startFleet(mode, {
      toml: `${rule('*', 'read', 'meters/{device}/#')}${mapping('meters')}${mapping('kept')}
[[topic]]
name = "meters"
config = { "polylog.schema.validation" = true, "polylog.schema.rejects.topic" = "kept" }
[[topic]]
name = "kept"`,
    });
    await fleet.api('topics/meters/records', { key: 'a-1/b-1', value: 'invalid' });
    await eventually(async () =>
      expect((await fleet.polylog('consume kept --format %k=%v')).out).toBe('=invalid\n'),
    );
    expect((await fleet.polylog('devices erase b-1 --yes')).out).toContain('Records erased: 0.');
    expect(await consume(fleet, 'kept')).toEqual(['invalid']);
    expect((await fleet.polylog('devices erase a-1 --yes')).out).toContain('Records erased: 1.');
    expect(await consume(fleet, 'kept')).toEqual([]);
  });

  test('"last N" counts records, after an erasure and with transactions', async () => {
    const fleet = await startFleet(mode);
    const producer = kafkaOf(fleet.nodes[0]).producer({ transactionalId: 'last', maxInFlightRequests: 1 });
    await producer.connect();
    async function send(name: string, values: string[], outcome: 'commit' | 'abort' = 'commit') {
      const transaction = await producer.transaction();
      const messages = values.map((value) => ({ partition: 0, key: `readings/${name}`, value }));
      await transaction.send({ topic: 'readings', messages });
      await transaction[outcome]();
    }
    await send('a-10', ['1', '2', '3']);
    await send('a-1', Array(12).fill('erased'));
    expect(await fleet.polylog('devices erase a-1 --yes')).toMatchObject({ exitCode: 0 });
    expect(await consume(fleet, 'readings -10')).toEqual(['1', '2', '3']);
    expect(await consume(fleet, 'readings -2')).toEqual(['2', '3']);
    expect(await consume(fleet, 'readings -50')).toEqual(['1', '2', '3']);
    expect(await consume(fleet, 'readings -0')).toEqual([]);
    for (const target of ['latest --topic readings', 'shift:-2'])
      expect(await fleet.polylog(`groups reset billing --to ${target}`)).toMatchObject({ exitCode: 0 });
    expect(await consume(fleet, 'readings --group billing')).toEqual(['2', '3']);

    await send('a-10', ['x', 'y'], 'abort');
    await send('a-10', ['4']);
    await producer.disconnect();
    await eventually(async () => expect(await consume(fleet, 'readings -1')).toEqual(['4']));
    expect(await consume(fleet, 'readings -3')).toEqual(['2', '3', '4']);
    expect(await consume(fleet, 'readings -3:-1')).toEqual(['2', '3']);
    expect(await consume(fleet, 'readings/a-10 -2')).toEqual(['3', '4']);
    expect(await consume(fleet, 'readings -2 --uncommitted')).toEqual(['4', 'y']);
    expect((await fleet.polylog('tail readings -n 3 -c 1 --format %v')).out).toBe('2\n');
  });
});
