// An operator follows docs/guides/commands.md. In the cluster, the device and the operator use different nodes.
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { startCluster } from '../helpers/cluster.ts';
import { subscribe } from '../helpers/mqtt-operations.ts';
import { startSecureHub } from '../helpers/secure-hub.ts';
import { withShippedSettings } from '../helpers/shipped-config.ts';
import { StallFreeClock } from '../helpers/stall-free-clock.ts';
import { leave, message, PERSISTENT } from '../protocols/mqtt/sessions/persistence/sessions-fixture.ts';
import { acknowledge, commandSite, PATIENT } from './commands-fixture.ts';

const PASSWORD = 'correct horse battery';
const listener = (name: string) =>
  `\n[[listener]]\nname = "secure-${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\nauth = ["plain"]\nanonymous = true\n`;
const rule = (user: string, effect: string, resource: string) =>
  `[[access]]\nuser = "${user}"\n${effect}\n${resource}\n`;
const SETTINGS = withShippedSettings(`
[[topic]]
name = "commands"
partitions = 3
[[user]]
name = "operator"
password = "${PASSWORD}"
role = "viewer"
[[user]]
name = "device"
password = "${PASSWORD}"
${['mqtt = "#"', 'topic = "*"'].map((resource) => rule('ANONYMOUS', 'allow = ["all"]', resource)).join('')}
${rule('operator', 'deny = ["read"]', 'mqtt = "commands/secret"')}
${rule('device', 'allow = ["read"]', 'mqtt = "commands/#"')}
${rule('device', 'deny = ["read"]', 'mqtt = "commands/denied/open"')}`);
const LOGIN = { ...PERSISTENT, username: 'device', password: Buffer.from(PASSWORD) };

describe.each(['one node', 'a cluster'])('on %s', (mode) => {
  let site: ReturnType<typeof commandSite>;
  let stop: () => Promise<void>;
  beforeAll(async () => {
    if (mode === 'one node') {
      // A clean start scans the discarded queue for at most a second, which a pause of this process must not use up.
      const clock = new StallFreeClock();
      const toml = SETTINGS + ['mqtt', 'kafka', 'http'].map(listener).join('');
      const node = await startSecureHub(toml, { clock });
      const adminUrl = `http://127.0.0.1:${node.port('secure-http')}`;
      site = commandSite(
        { kafkaPort: node.port('secure-kafka'), mqttPort: node.port('secure-mqtt'), adminUrl },
        PASSWORD,
      );
      stop = () => node.stop().finally(() => clock.stop());
      return;
    }
    const cluster = await startCluster({
      toml: `anonymous = true\n${listener('mqtt')}${listener('http')}${SETTINGS}`,
    });
    stop = () => cluster.stop();
    await cluster.settled();
    const port = (nodeId: number, name: string) =>
      cluster
        .node(nodeId)
        .broker.listeners()
        .find((view) => view.name === name)!.port;
    const adminUrl = `http://127.0.0.1:${port(1, 'secure-http')}`;
    site = commandSite({ adminUrl, mqttPort: port(2, 'secure-mqtt'), kafkaPort: port(3, 'kafka') }, PASSWORD);
  });
  afterAll(() => stop());

  const shows = (id: string, pattern: RegExp) =>
    expect
      .poll(
        async () =>
          Object.values(await site.run(`devices messages ${id}`))
            .slice(2)
            .join(''),
        PATIENT,
      )
      .toMatch(pattern);
  const counts = (id: string, counters: object) =>
    expect.poll(() => site.api(`mqtt/devices/${id}`), PATIENT).toMatchObject({ counters });

  it('finds that the device is offline, and lists the newest of a long queue', async () => {
    await site.offline('away');
    await site.send(
      'away',
      Array.from({ length: 100 }, (_, index) => `c${index}`),
    );
    await shows('away', /commands\/away +commands:\d@99 +queued +- +c99\n.*offline.*client-disconnect/s);
    expect(await site.lines('devices messages away -o json')).toHaveLength(20);
  });

  it('finds that the device has not acknowledged the command', async () => {
    const client = await site.subscribed('mute');
    await site.send('mute', ['a']);
    await message(client);
    await shows('mute', /sent +- +a/);
    await leave(client);
    await shows('mute', /sent +- +a.*offline/s);
    await counts('mute', { delivered: 0 });
    await acknowledge(await site.device('mute'));
    await shows('mute', /acknowledged +- +a/);
    await counts('mute', { delivered: 1, dropped: 0 });
  });

  it('finds that the command expired', async () => {
    await site.offline('late');
    await site.send('late', ['a'], { 'mqtt.expiry': '0' });
    await shows('late', /dropped +expired/);
    await site.device('late');
    await counts('late', { dropped: 1 });
    await shows('late', /dropped +expired/);
  });

  it('finds that a clean start discarded the command', async () => {
    await site.offline('reset');
    await site.send('reset', ['a']);
    await site.subscribed('reset', {});
    await shows('reset', /dropped +clean-start/);
    await counts('reset', { dropped: 1 });
  });

  it('finds that the device may not read the topic', async () => {
    await subscribe(await site.device('denied', LOGIN), 'commands/denied/+');
    await site.send('denied/open', ['a']);
    await shows('denied', /commands\/denied\/open .*dropped +not-authorized/);
  });

  it('finds that the subscription has QoS 0', async () => {
    await leave(await site.subscribed('qos0', PERSISTENT, 0));
    await site.send('qos0', ['a']);
    await shows('qos0', /dropped +offline/);
    await site.device('qos0');
    await shows('qos0', /dropped +offline.*is connected/s);
  });

  it('finds a wrong key in two steps', async () => {
    await site.subscribed('pump');
    await site.send('pump', ['a'], {}, 'pump');
    await shows('pump', /commands\/pump \(QoS 1\).*polylog mapping resolve/s);
    expect((await site.run('mapping resolve commands --key pump')).out).toMatch(/mqttTopic +commands\n/);
  });

  it('does not guess the outcome of a command that preceded the subscription', async () => {
    await site.send('new', ['a']);
    await site.subscribed('new', {});
    await shows('new', /unknown +- +a.*no persistent session/s);
  });

  it('hides the topics that the caller may not read', async () => {
    const client = await site.subscribed('secret', LOGIN);
    await site.send('secret', ['a']);
    await acknowledge(client);
    await leave(client);
    await site.send('secret', ['b']);
    expect(await site.api('mqtt/devices/secret/messages')).toMatchObject({
      deliveries: [],
      deliveriesPartial: false,
    });
  });
});
