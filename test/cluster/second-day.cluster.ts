// A generated cluster after its first day: lost machines, a fourth one, and the restores of docs/cluster/.
import { cpSync, existsSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { afterAll, beforeAll, beforeEach, describe, expect, test } from 'vitest';
import { examplesOf } from '../docs/worked-examples.ts';
import type { Child } from '../helpers/child.ts';
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { until } from '../helpers/wait.ts';
import {
  kafkaPythonInterpreter,
  mqttPythonInterpreter,
  preparePythonWithKafka,
  preparePythonWithMqtt,
} from '../interop/python.ts';
import { requireEtcd } from './harness/etcd-cluster.ts';
import { NO_FALSE_EVICTIONS } from './harness/process-cluster.ts';
import { type Block, blocksOf, readPage, runBlock } from './machines/manual.ts';
import { type Host, Site } from './machines/site.ts';

const SET_UP = readPage('cluster/three-machines.md');
const CHANGES = readPage('cluster/fleet-machines.md');
const [SAVE_ETCD, STOP_ETCD, RESTORE_ETCD, RECOVER] = blocksOf(
  readPage('cluster/etcd.md'),
  'Restore etcd',
) as [Block, Block, Block, Block];
const FLEET_NAME = 'hub.example';
const SESSION_TIMEOUT_MS = /"session.timeout.ms": (\d+)/.exec(readPage('start/fleet.md'))![1];
const PUMP = 'pump-1';
const LATE_PUMP = 'pump-2';
/** With librdkafka's default settings, the stalls are longer than this. */
const STALL_MAX_MS = 40_000;
/** A busy test machine must evict no node. */
const SLOW_EVICTIONS = `sed -i '/^\\[cluster\\]/a suspect_after = "${NO_FALSE_EVICTIONS.suspect_after}"\\nlease_ttl = "${NO_FALSE_EVICTIONS.lease_ttl}"' /etc/polylog/cluster/*/polylog.toml`;

let site: Site;
let hubs: readonly Host[];
let first: Host;
let password: string;
let device: Child;
let backend: Child;
let hasFailed = false;
let directory: ReturnType<typeof temporaryDirectory>;

const program = (name: string) => join(import.meta.dirname, 'machines', name);
const machine = (name: string) => site.machines.find((host) => host.name === name)!;
const step = (number: number, machines = hubs) => runBlock(blocksOf(SET_UP, `${number}.`)[0]!, machines);
const onEach = (script: string, machines = hubs) => Promise.all(machines.map((host) => host.run(script)));
const asAdmin = (host: Host, script: string) =>
  host.run(`export POLYLOG_USER=admin POLYLOG_PASSWORD=${password}; ${script}`);
const ready = (machines: readonly Host[]) =>
  until(
    'the hubs are ready',
    () => onEach(`curl -sS --noproxy '*' --fail-with-body 127.0.0.1:9640/health/ready`, machines),
    120_000,
  );
const linesOf = ({ output }: Child, kind: string) =>
  output
    .split('\n')
    .slice(0, -1)
    .filter((line) => line.startsWith(kind));
const lastWord = (lines: readonly string[]) => lines.at(-1)?.split(' ').at(-1);

const command = () => site.office.run(`${kafkaPythonInterpreter()} backend.py ${FLEET_NAME} ${PUMP} stop`);

async function restoreEtcd(): Promise<void> {
  for (const { home } of hubs.slice(1))
    cpSync(join(first.home, 'etcd.snapshot'), join(home, 'etcd.snapshot'));
  for (const block of [STOP_ETCD, RESTORE_ETCD]) await runBlock(block, hubs);
  await step(6);
}

/** Waits until the device has stored new readings, and the backend has read one and stored new commands. */
async function expectService(after: string, timeoutMs = 120_000): Promise<void> {
  const startedAtMs = performance.now();
  const waitFor = (who: string, holds: () => boolean) =>
    until(`${who} works ${after}`, () => expect(holds()).toBe(true), timeoutMs).then(
      () => `${who} ${((performance.now() - startedAtMs) / 1000).toFixed(1)} s`,
    );
  // The first of each may have been completed before the fault.
  const readings = linesOf(device, 'reading').length + 1;
  const rounds = linesOf(backend, 'produced').length + 1;
  const reading = () => linesOf(device, 'reading')[readings]?.split(' ').at(-1);
  const waits = await Promise.all([
    waitFor('device', () => reading() !== undefined),
    waitFor('producer', () => linesOf(backend, 'produced').length > rounds),
    waitFor('consumer', () => backend.output.includes(`consumed ${reading()}`)),
  ]);
  console.info(`Service ${after}: ${waits.join(', ')}`);
}

describe.skipIf(process.platform !== 'linux' || process.getuid!() !== 0)(
  'as root on Linux',
  { timeout: 300_000 },
  () => {
    beforeAll(async () => {
      await requireEtcd();
      expect((await preparePythonWithKafka()) ?? (await preparePythonWithMqtt())).toBeUndefined();
      directory = temporaryDirectory();
      site = new Site(directory.path, ['hub-1', 'hub-2', 'hub-3', 'hub-4', 'spare']);
      hubs = site.machines.slice(0, 3);
      first = hubs[0]!;
      await site.connect();
      site.setAddresses(FLEET_NAME, [first]);
      for (const file of examplesOf(readPage('start/fleet.md')).get('fleet')!)
        if (file.kind === 'file') writeFileSync(join(site.office.home, file.name), file.text);
    }, 300_000);

    beforeEach(({ onTestFailed }) => {
      expect(hasFailed, 'an earlier stage has failed').toBe(false);
      onTestFailed(() => {
        hasFailed = true;
      });
    });

    afterAll(async () => {
      await site.stop();
      if (!hasFailed) return directory.remove();
      writeFileSync(join(site.office.home, 'clients.log'), `${device?.output}${backend?.output}`);
      console.error(`The machines' files and logs are in ${directory.path}`);
    });

    test('the hub survives a restart between steps 4 and 7, and then becomes a cluster', async () => {
      await step(2, site.machines);
      await first.run(`polylog init --fleet --host ${FLEET_NAME} /etc/polylog; cd /etc/polylog
      printf '[topics]\\npartitions = 3\\nstate_partitions = 3\\n' >> polylog.toml`);
      password = (await first.run('cat /etc/polylog/admin.password')).trim();
      await step(3);
      await first.run(SLOW_EVICTIONS);
      await step(4);
      await step(8, [first]);
      await ready([first]);
      await asAdmin(
        first,
        `cd ~/fleet; polylog devices add ${PUMP}; cp devices.csv ca.pem backend.password ${site.office.home}`,
      );
      device = site.office.start(`exec ${mqttPythonInterpreter()} ${program('devices.py')} ${PUMP}`);
      backend = site.office.start(
        `exec ${kafkaPythonInterpreter()} ${program('steady-backend.py')} ${SESSION_TIMEOUT_MS}`,
      );
      await expectService('on one machine');
      for (let number = 5; number <= 9; number++) await step(number);
      site.setAddresses(FLEET_NAME, hubs);
      await asAdmin(first, 'polylog partitions elect');
      await expectService('on three machines');
      // The later changes and failovers make this snapshot stale.
      await runBlock(SAVE_ETCD, hubs);
      await asAdmin(first, `cd ~/fleet; polylog topics create late; polylog devices add ${LATE_PUMP}`);
    });

    test('Paho leaves a drained node, although its address comes first', async () => {
      expect(lastWord(linesOf(device, 'connected'))).toBe(first.address);
      await asAdmin(first, 'polylog nodes drain 1');
      await until('the device has moved', () =>
        expect(lastWord(linesOf(device, 'connected'))).not.toBe(first.address),
      );
      await expectService('after a drain');
      await asAdmin(first, 'polylog nodes undrain 1');
      await ready(hubs);
      await asAdmin(first, 'polylog partitions elect');
    });

    test('the backend resumes soon after a power loss, and status names the etcd member', async () => {
      await expectService('before the power loss');
      await site.cutOff(machine('hub-3'));
      await expectService('after the power loss', STALL_MAX_MS);
      await until('status names the member', () =>
        expect(asAdmin(first, 'polylog status')).rejects.toThrow('the etcd member hub-3:2379 does not work'),
      );
    });

    test('a node stops cleanly while another machine is silent', async () => {
      await machine('hub-2').run('systemctl stop polylog');
      await first.run('systemctl stop polylog');
      for (const { home } of hubs.slice(0, 2))
        expect(readFileSync(join(home, 'polylog.status'), 'utf8')).toBe('0\n');
    });

    test('etcd is restored from a snapshot, and the backend returns with the device', async () => {
      await machine('hub-3').run('systemctl stop polylog');
      await site.reconnect(machine('hub-3'));
      const stoppedAtMs = performance.now();
      await restoreEtcd();
      for (const host of hubs) await runBlock(RECOVER, [host]);
      // The outage must outlast the consumer's session, after which librdkafka forgets its member ID.
      await sleep(Math.max(0, stoppedAtMs + 15_000 - performance.now()));
      await step(8);
      await ready(hubs);
      await expectService('after all nodes were down', STALL_MAX_MS);
      expect(await asAdmin(first, 'polylog topics list')).toMatch(/^late /m);
    });

    test('two lost machines are replaced, with every acknowledged reading and a later login', async () => {
      const lost = hubs.slice(1);
      await step(9);
      await onEach('kill -9 $(cat polylog.pid polylog-etcd.pid)', lost);
      await onEach('until [ -s polylog.status -a -s polylog-etcd.status ]; do sleep 0.05; done', lost);
      await onEach('rm -r /etc/polylog /var/lib/polylog /var/lib/polylog-etcd', lost);

      await first.run('systemctl stop polylog');
      await step(2, lost);
      for (const { name } of lost) await first.run(`scp -r ~/fleet/cluster/${name} ${name}:/etc/polylog`);
      await onEach('chgrp -R polylog /etc/polylog && chmod -R g+rX /etc/polylog', lost);
      await restoreEtcd();
      await first.run(`${RECOVER.script.trimEnd()} --without 2,3 --lose-data`);
      for (const number of [8, 9]) await step(number);
      await expectService('after two machines were lost');

      expect(await asAdmin(first, 'cd ~/fleet; polylog devices add --from devices.csv --restore')).toContain(
        'Devices added: 1.',
      );
      await first.run(`cp ~/fleet/devices.csv ${site.office.home}`);
      const late = site.office.start(`exec ${mqttPythonInterpreter()} ${program('devices.py')} ${LATE_PUMP}`);
      await late.waitFor(/^reading /m);
      const acknowledged = linesOf(device, 'reading').map((line) => line.split(' ').at(-1));
      const stored = await asAdmin(first, 'polylog consume readings --format %v');
      expect(acknowledged.filter((reading) => !stored.includes(reading))).toEqual([]);
    });

    test('a fourth machine joins with its own keys, and gets replicas', async () => {
      const fourth = machine('hub-4');
      const [generate, start, rebalance] = blocksOf(CHANGES, 'Add a machine') as [Block, Block, Block];
      for (const block of [generate, start]) await runBlock(block, site.machines);
      await ready([fourth]);
      await runBlock(rebalance, site.machines);
      await until('the node has replicas', async () =>
        expect(await asAdmin(first, 'polylog partitions list')).toMatch(/\d,4|4,\d/),
      );
      await expectService('with four machines');
    });

    test('a backup is restored onto one spare machine', async () => {
      const spare = machine('spare');
      await asAdmin(first, 'polylog backup ~/cluster.tar');
      const old = site.machines.filter(({ home }) => existsSync(join(home, 'polylog.pid')));
      await onEach('systemctl stop polylog', old);
      await onEach('systemctl stop polylog-etcd');
      await spare.run(
        `cp -r ${first.home}/fleet ~/; install -o polylog ${first.home}/cluster.tar /var/lib/polylog/`,
      );
      for (const block of blocksOf(CHANGES, 'Restore onto one'))
        await runBlock({ ...block, script: block.script.replace('file:///mnt/nas/hub', 'cluster.tar') }, [
          spare,
        ]);
      site.setAddresses(FLEET_NAME, [spare]);
      await ready([spare]);
      expect(await command()).toContain('receipt: acknowledged');
    });

    test('the restored hub becomes a cluster again', async () => {
      const spare = machine('spare');
      const reused = hubs.slice(1);
      await onEach('mkdir ~/old; mv /etc/polylog /var/lib/polylog/data /var/lib/polylog-etcd ~/old/', reused);
      const rename = (text: string) => text.replaceAll('hub-1', 'spare');
      for (let number = 3; number <= 9; number++) {
        await runBlock(blocksOf(rename(SET_UP), `${number}.`)[0]!, [spare, ...reused]);
        if (number === 3) await spare.run(SLOW_EVICTIONS);
      }
      expect(await command()).toContain('receipt: acknowledged');
    });
  },
);
