// Models of a plug with a power meter under each firmware. They send only what a connection or a command causes,
// because periodic messages would wake a stalled controller.
import mqtt, { type IClientOptions, type MqttClient } from 'mqtt';
import { onTestFinished } from 'vitest';
import { blockOf, type Fleet } from './fleet.ts';

export const WATTS = 40;

export interface Plug {
  readonly name: string;
  readonly client: MqttClient;
  isOn: boolean;
}

/** The first plug has the address of the page's example. */
export const macOf = (name: string): string =>
  (0xa4cf12b3c4d4 + Number(name.split('-')[1])).toString(16).toUpperCase();

function openPlug(name: string, options: IClientOptions): Plug {
  const client = mqtt.connect({ protocolVersion: 4, resubscribe: false, queueQoSZero: false, ...options });
  // The plug reconnects, as it does after a restart of the hub.
  client.on('error', () => undefined);
  onTestFinished(() => client.endAsync(true));
  return { name, client, isOn: false };
}

/** Ends the connection without DISCONNECT. */
export function unplug({ client }: Plug): void {
  client.end(true);
}

/** Takes its settings from the page's console command. */
export function tasmotaPlug(fleet: Fleet, name: string): Plug {
  const backlog = fleet.terminal.onFreePorts(blockOf('Tasmota', 'text')).replaceAll('plug-1', name);
  const commands = backlog.replace('Backlog ', '').replace('PASSWORD', fleet.passwordOf(name)).split(';');
  const settings = Object.fromEntries(commands.map((command) => command.trim().split(' ')));
  const [topic, mac] = [settings.Topic, macOf(name)];
  const plug = openPlug(name, {
    protocol: settings.SetOption103 === '1' ? 'mqtts' : 'mqtt',
    host: settings.MqttHost,
    port: Number(settings.MqttPort),
    clientId: settings.MqttClient,
    username: settings.MqttUser,
    password: settings.MqttPassword,
    // The CA stands in for the pinned key.
    ca: fleet.read('ca.pem'),
    keepalive: 30,
    will: { topic: `tele/${topic}/LWT`, payload: Buffer.from('Offline'), qos: 1, retain: true },
  });
  const { client } = plug;
  const publish = (to: string, value: object, retain = false) =>
    client.publish(to, JSON.stringify(value), { retain });
  const power = () => ({ POWER: plug.isOn ? 'ON' : 'OFF' });
  const sensors = () => ({ ENERGY: { Power: plug.isOn ? WATTS : 0 } });
  const options = Object.fromEntries([4, 11, 13, 17, 20, 30, 68, 73, 82, 114, 117].map((each) => [each, 0]));
  const config = {
    ...{ ip: '127.0.0.1', dn: name, fn: [name], hn: name, mac, md: 'Plug', ty: 0, sw: '15.0.1', ver: 1 },
    ...{ ofln: 'Offline', onln: 'Online', state: ['OFF', 'ON', 'TOGGLE', 'HOLD'] },
    ...{ t: topic, ft: '%prefix%/%topic%/', tp: ['cmnd', 'stat', 'tele'] },
    ...{ rl: [1], swc: [-1], btn: [0], so: options, lk: 0, lt_st: 0 },
  };
  client.on('connect', () => {
    client.publish(`tele/${topic}/LWT`, 'Online', { retain: true });
    client.publish(`cmnd/${topic}/POWER`, '');
    for (const each of [topic, 'tasmotas', `${settings.MqttClient}_fb`]) client.subscribe(`cmnd/${each}/#`);
    publish(`tasmota/discovery/${mac}/config`, config, true);
    publish(`tasmota/discovery/${mac}/sensors`, { sn: sensors(), ver: 1 }, true);
  });
  client.on('message', (to, payload) => {
    const command = to.split('/').at(-1)!.toUpperCase();
    if (command === 'STATUS') return publish(`stat/${topic}/STATUS${payload}`, { StatusSNS: sensors() });
    if (command.startsWith('POWER')) {
      plug.isOn = `${payload}` === 'ON';
      client.publish(`stat/${topic}/POWER`, power().POWER);
      publish(`tele/${topic}/SENSOR`, sensors());
    }
    publish(`stat/${topic}/RESULT`, power());
  });
  return plug;
}

/** Returns the page's YAML with a device's name, its password and the CA. */
export function esphomeYaml(fleet: Fleet, name: string): string {
  return fleet.terminal
    .onFreePorts(blockOf('ESPHome', 'yaml'))
    .replaceAll('plug-1', name)
    .replace('PASSWORD', fleet.passwordOf(name))
    .replace(/-----BEGIN[\s\S]*END CERTIFICATE-----/, fleet.read('ca.pem').replaceAll('\n', '\n    '));
}

export function esphomePlug(fleet: Fleet, name: string, yaml = esphomeYaml(fleet, name)): Plug {
  const setting = (key: string) => new RegExp(`^  ${key}: "?([^"\n]+)`, 'm').exec(yaml)?.[1];
  const node = setting('name')!;
  const plug = openPlug(name, {
    protocol: setting('certificate_authority') ? 'mqtts' : 'mqtt',
    host: setting('broker'),
    port: Number(setting('port')),
    clientId: setting('client_id'),
    username: setting('username'),
    password: setting('password'),
    ca: fleet.read('ca.pem'),
    clean: false,
    keepalive: 15,
    will: { topic: `${node}/status`, payload: Buffer.from('offline'), retain: true },
  });
  const { client } = plug;
  const retain = (to: string, text: string) => client.publish(to, text, { retain: true });
  const mac = macOf(name).toLowerCase();
  const announce = () =>
    retain(`esphome/discover/${node}`, JSON.stringify({ ip: '127.0.0.1', name: node, mac }));
  const discover = (type: string, id: string, fields: object) => {
    const topics = { stat_t: `${node}/${type}/${id}/state`, avty_t: `${node}/status` };
    const config = { name: id, uniq_id: `${mac}-${id}`, dev: { ids: mac, name: node }, ...topics, ...fields };
    retain(`homeassistant/${type}/${node}/${id}/config`, JSON.stringify(config));
  };
  const report = () => {
    retain(`${node}/switch/relay/state`, plug.isOn ? 'ON' : 'OFF');
    retain(`${node}/sensor/power/state`, `${plug.isOn ? WATTS : 0}`);
  };
  const commandTopic = `${node}/switch/relay/command`;
  client.on('connect', () => {
    for (const topic of ['esphome/discover', `esphome/ping/${node}`]) client.subscribe(topic, { qos: 2 });
    client.subscribe(commandTopic);
    retain(`${node}/status`, 'online');
    announce();
    discover('switch', 'relay', { cmd_t: commandTopic });
    discover('sensor', 'power', { unit_of_meas: 'W' });
    report();
  });
  client.on('message', (topic, payload) => {
    if (topic !== commandTopic) return announce();
    plug.isOn = `${payload}` === 'ON';
    client.publish(`${node}/debug`, `[D][switch]: 'relay' is ${payload}`);
    report();
  });
  return plug;
}

export function shellyPlug(fleet: Fleet, name: string): Plug {
  const plug = openPlug(name, {
    ...{ protocol: 'mqtts', host: 'localhost', port: fleet.ports.get(8883), ca: fleet.read('ca.pem') },
    ...{ clientId: name, username: name, password: fleet.passwordOf(name) },
    will: { topic: `${name}/online`, payload: Buffer.from('false'), retain: true },
  });
  const { client } = plug;
  const publish = (to: string, value: object) => client.publish(to, JSON.stringify(value), { qos: 1 });
  const report = () => publish(`${name}/status/switch:0`, { id: 0, output: plug.isOn });
  client.on('connect', () => {
    client.subscribe([`${name}/rpc`, `${name}/command/switch:0`, 'shellies/command'], { qos: 1 });
    client.publish(`${name}/online`, 'true', { qos: 1, retain: true });
    for (const prefix of ['shellies', name]) publish(`${prefix}/announce`, { id: name });
    report();
  });
  client.on('message', (topic, payload) => {
    const request = topic.endsWith('/rpc') ? JSON.parse(`${payload}`) : undefined;
    if (request) publish(`${request.src}/rpc`, { id: request.id, src: name, result: { was_on: plug.isOn } });
    plug.isOn = request ? request.params.on : `${payload}` === 'on';
    report();
  });
  return plug;
}
