// The facts on a device's page are the same on every node, whichever has the connection or the log.
import { expect, it, onTestFinished } from 'vitest';
import { startCluster } from '../../helpers/cluster.ts';
import { mqttJsOn } from '../../helpers/mqtt-clients.ts';
import { MQTT_LISTENER } from './backup-fixture.ts';

const PASSWORD = 'correct horse battery';
const NAMES = ['pump-1', 'pump-2', 'pump-3', 'pump-4'];
const rule = (allow: string, mqtt: string) =>
  `[[access]]\nuser = "@devices"\nallow = ["${allow}"]\nmqtt = "${mqtt}"\n`;
const TOML = `auth = ["plain"]
${MQTT_LISTENER}auth = ["plain"]
[mqtt]
receipts_topic = "receipts"
denied_action = "drop"
[security]
mark_devices = true
[[user]]
name = "admin"
role = "admin"
password = "${PASSWORD}"
${rule('write', 'readings/{user}/#')}${rule('read', 'commands/{user}/#')}${rule('read', 'commands/@all/#')}`;

it('gives denials, old readings, payloads and group commands on every node', async () => {
  const settings = ['listener.http.auth=plain'];
  const cluster = await startCluster({ toml: TOML, settings });
  onTestFinished(() => cluster.stop());
  async function api(nodeId: number, path: string, body?: object) {
    const response = await fetch(`${cluster.node(nodeId).adminUrl}/api/v1/${path}`, {
      headers: { authorization: `Basic ${btoa(`admin:${PASSWORD}`)}`, 'content-type': 'application/json' },
      ...(body && { method: 'POST', body: JSON.stringify(body) }),
    });
    expect(response.ok, await response.clone().text()).toBe(true);
    return response.json();
  }
  for (const topic of ['readings', 'commands'])
    await api(1, 'topics', { topic, partitions: 1, replicationFactor: 1 });
  await api(1, 'device-logins:add', { devices: NAMES.map((name) => ({ name, password: PASSWORD })) });
  await cluster.settled();
  const pumps = [];
  for (const name of NAMES) {
    const login = { clientId: name, username: name, password: PASSWORD, clean: false };
    const pump = await mqttJsOn(cluster.node(1).mqttPort, 4, login);
    onTestFinished(() => void pump.end(true));
    await pump.subscribeAsync('commands/@all/#', { qos: 1 });
    await pump.publishAsync(`readings/${name}`, 'first', { qos: 1 });
    if (name !== 'pump-4') await pump.publishAsync(`reading/${name}`, 'typo', { qos: 1 });
    pumps.push(pump);
  }
  for (let count = 0; count < 25_000; count++) pumps[3].publish('readings/pump-4', '0');
  await pumps[3].publishAsync('readings/pump-4', '0', { qos: 1 });
  const { id } = await api(2, 'commands', { to: '@all', payload: 'update', waitMs: 30_000 });

  for (const nodeId of [1, 2, 3]) {
    expect(await api(nodeId, 'mqtt/devices?state=denied')).toMatchObject({
      items: NAMES.slice(0, 3).map((clientId) => ({ clientId, warnings: ['denied'] })),
      totals: { denied: 3 },
    });
    expect(await api(nodeId, 'mqtt/devices/pump-1/messages')).toMatchObject({
      items: [{ value: 'first' }],
      deliveries: [{ state: 'acknowledged', payload: { value: 'update' } }],
    });
    expect(await api(nodeId, 'command-recipients?to=@all')).toMatchObject({ devices: 4 });
    expect(await api(nodeId, 'group-commands')).toMatchObject({
      items: [{ id, sender: 'admin' }],
      partial: false,
    });
  }
}, 90_000);
