// Libraries with their default settings, and the programs of docs/guides/firmware.md.
import { readFileSync, statSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { Child, run } from '../helpers/child.ts';
import { publishPacket } from '../helpers/mqtt-operations.ts';
import { eventually, until } from '../helpers/wait.ts';
import { cProgram } from './harness/c-program.ts';
import { lwipMqttSource, micropython } from './harness/firmware-libraries.ts';
import { habit } from './harness/habit.ts';
import type { Site } from './harness/site.ts';

const OPTIONS = { hubOnly: 'Mosquitto keeps nothing for a clean session', timeoutMs: 400_000 };
const readPage = (name: string) => readFileSync(join(import.meta.dirname, '../../docs', name), 'utf8');
const PAGE = readPage('guides/firmware.md');

const blocksOf = (page: string, language: string): string[] =>
  page
    .split(`\`\`\`${language}\n`)
    .slice(1)
    .map((text) => text.split('```')[0]!);

function saveProgram(site: Site, language: string, name: string): void {
  writeFileSync(join(site.directory, name), blocksOf(PAGE, language)[0]!);
}

/** Runs the page's first commands for a device. */
function prepareBoard({ hub }: Site, name: string): Promise<unknown> {
  return hub!.shell(blocksOf(PAGE, 'sh')[0]!.replaceAll('pump-7', name));
}

interface Device {
  commands(): string[];
  powerOff(): Promise<unknown>;
}

function startProgram(site: Site, program: string, args: string[], environment = {}): Device {
  const child = new Child(program, args, { workingDirectory: site.directory, environment });
  site.defer(() => child.kill('SIGKILL'));
  return {
    commands() {
      expect(child.ended, child.output).toBe(false);
      return [...child.output.matchAll(/^command: (.*)\n/gm)].map(([, text]) => text!);
    },
    powerOff() {
      child.kill('SIGKILL');
      return child.finished;
    },
  };
}

function untilOffline({ hub }: Site): Promise<unknown> {
  const isOffline = async () => !(await (await hub!.get('/api/v1/mqtt/devices/pump-7')).json()).connected;
  return until('the device is offline', isOffline);
}

/** Three commands wait for the first connection, and three more after a power cut. */
async function expectWaitingCommands(site: Site, outcome: string, powerOn: () => Device | Promise<Device>) {
  for (const wakeUp of [1, 2]) {
    const commands = ['open', 'close', 'stop'].map((verb) => `${verb}-${wakeUp}`);
    for (const id of commands) await site.command('commands/pump-7', id, { receipt: id });
    const device = await powerOn();
    await eventually(() => expect(device.commands()).toEqual(commands), { timeoutMs: 30_000 });
    await until('the reading arrives', () => site.received('readings/pump-7').length === wakeUp);
    await until('the receipts arrive', () => commands.every((id) => site.receipts(id).length > 0));
    expect(commands.flatMap(site.receipts)).toMatchObject(commands.map(() => ({ outcome })));

    await site.command('commands/@all', `update-${wakeUp}`, { receipt: `update-${wakeUp}` });
    await eventually(() => expect(device.commands()).toEqual([...commands, `update-${wakeUp}`]));
    await until('its receipt arrives', () => site.receipts(`update-${wakeUp}`).length > 0);
    await device.powerOff();
    await untilOffline(site);
  }
}

/** The site's own device has another name, so that the pages add theirs. */
const PAGE_DEVICES = { ...OPTIONS, devices: ['valve-1'] };

habit("the manual's MicroPython program gets its waiting commands", PAGE_DEVICES, async (site) => {
  const { program, environment } = await micropython();
  saveProgram(site, 'python', 'main.py');
  await prepareBoard(site, 'pump-7');
  await expectWaitingCommands(site, 'sent', () => startProgram(site, program, ['main.py'], environment));
  await until('the wills arrive', () => site.received('status/pump-7').length === 4);
  expect(site.received('status/pump-7')).toEqual(['online', 'offline', 'online', 'offline']);
});

habit('after the fleet page, each prepared board logs in as itself', PAGE_DEVICES, async (site) => {
  const { program, environment } = await micropython();
  saveProgram(site, 'python', 'main.py');
  const fleetBlocks = blocksOf(readPage('start/fleet.md'), 'sh');
  await site.hub!.shell(fleetBlocks.find((block) => block.includes('polylog devices add pump-7 pump-8'))!);
  const names = ['pump-7', 'pump-8', 'pump-9'];
  const boards: Device[] = [];
  for (const name of names) {
    await prepareBoard(site, name);
    expect(statSync(join(site.directory, 'device.json')).mode & 0o777).toBe(0o600);
    boards.push(startProgram(site, program, ['main.py'], environment));
    await until(`${name} sends its reading`, () => site.received(`readings/${name}`).length === 1);
  }
  for (const name of names) await site.command(`commands/${name}`, name);
  await eventually(() =>
    expect(boards.map((board) => board.commands())).toEqual(names.map((name) => [name])),
  );
});

habit("the manual's C program gets its waiting commands", { ...OPTIONS, isSample: true }, async (site) => {
  saveProgram(site, 'c', 'device.c');
  const compiling = ['-Wall', '-Werror', '-o', 'device', 'device.c', '-lpaho-mqtt3cs'];
  await run('cc', compiling, { workingDirectory: site.directory });
  const environment = { MQTT_PASSWORD: site.passwordOf('pump-7') };
  await expectWaitingCommands(site, 'acknowledged', () =>
    startProgram(site, './device', [`ssl://localhost:${site.port}`, 'pump-7'], environment),
  );
});

for (const [qos, outcome] of ['sent', 'acknowledged'].entries())
  habit(`lwIP gets its waiting commands at QoS ${qos}`, OPTIONS, async (site) => {
    const program = await cProgram('lwip-device', await lwipMqttSource(), '-I/usr/include/lwip', '-llwip');
    const args = [`${site.plainPort}`, 'pump-7', site.passwordOf('pump-7'), `${qos}`];
    await expectWaitingCommands(site, outcome, () => startProgram(site, program, args));
  });

habit('a model of PubSubClient gets its waiting commands', OPTIONS, async (site) => {
  await expectWaitingCommands(site, 'sent', async () => {
    const device = await site.connect('pump-7', { keepalive: 15 });
    // It sends one SUBSCRIBE for each filter, and waits for no SUBACK.
    for (const [index, topic] of ['commands/pump-7/#', 'commands/@all/#'].entries())
      device.send({ cmd: 'subscribe', messageId: 2 + index, subscriptions: [{ topic, qos: 0 }] });
    device.send(publishPacket('readings/pump-7', { payload: '21.5', qos: 0 }));
    return {
      commands: () =>
        device.received.flatMap((packet) => (packet.cmd === 'publish' ? `${packet.payload}` : [])),
      powerOff: async () => device.socket.destroy(),
    };
  });
});

const ENTITIES = Array.from({ length: 30 }, (_, index) => `pump-7/switch/relay_${index}/command`);

const MODELS = {
  tasmota: {
    clean: true,
    writes: 'cmnd/pump-7/POWER',
    filters: ['cmnd/pump-7/#', 'cmnd/tasmotas/#', 'cmnd/pump-7_fb/#'],
    qos: 0,
    commands: ['cmnd/pump-7/POWER', 'cmnd/pump-7/Dimmer', 'cmnd/tasmotas/Status'],
  },
  esphome: {
    clean: false,
    writes: 'pump-7/switch/relay_0/state',
    filters: ['esphome/discover', 'esphome/ping/pump-7', ...ENTITIES, 'pump-7/cover/gate/tilt/command'],
    qos: 0,
    commands: [ENTITIES[0]!, ENTITIES.at(-1)!, 'pump-7/cover/gate/tilt/command'],
  },
  shelly: {
    clean: true,
    writes: 'pump-7/events/rpc',
    filters: ['pump-7/rpc', 'pump-7/command', 'pump-7/command/switch:0', 'shellies/command'],
    qos: 1,
    commands: ['pump-7/rpc', 'pump-7/command/switch:0', 'shellies/command'],
  },
} as const;

for (const [layout, { clean, writes, filters, qos, commands }] of Object.entries(MODELS)) {
  const options = { ...OPTIONS, init: ['--layout', layout] };
  habit(
    `a model of ${layout} gets its waiting commands, and no message of its own`,
    options,
    async (site) => {
      for (const wakeUp of [1, 2, 3]) {
        const ids = commands.map((topic) => `${topic} ${wakeUp}`);
        for (const [index, id] of ids.entries()) await site.command(commands[index]!, id, { receipt: id });
        const device = await site.connect('pump-7', { clean, keepalive: 30 });
        device.send(publishPacket(writes, { payload: '', qos: 0 }));
        for (const [index, topic] of filters.entries())
          device.send({ cmd: 'subscribe', messageId: 2 + index, subscriptions: [{ topic, qos }] });
        const received = () => device.received.filter((packet) => packet.cmd === 'publish');
        await eventually(() => expect(received().map(({ payload }) => `${payload}`)).toEqual(ids));
        if (qos > 0)
          for (const { messageId } of received()) device.send({ cmd: 'puback', messageId: messageId! });
        await until('the receipts arrive', () => ids.every((id) => site.receipts(id).length > 0));
        if (wakeUp === 1) device.socket.destroy();
        else device.send({ cmd: 'disconnect' });
        await untilOffline(site);
      }
      expect((await site.hub!.problems()).map(({ kind }) => kind)).not.toContain('mqtt-access-denied');
    },
  );
}
