// What the hub uploads, and how it behaves when the target fails.
import { once } from 'node:events';
import fs from 'node:fs';
import { createServer } from 'node:https';
import { join } from 'node:path';
import { buffer } from 'node:stream/consumers';
import { connectAsync } from 'mqtt';
import { describe, expect, it, onTestFinished } from 'vitest';
import { METRICS } from '../../../../src/metrics/definitions.ts';
import { LogSlices } from '../../../../storage/backup/index.ts';
import { createCertificates } from '../../../helpers/certificates.ts';
import { SkippingClock } from '../../../helpers/clocks.ts';
import { startHub } from '../../../helpers/hub.ts';
import { polylog, segmentsUnder } from '../../../helpers/volume-pool.ts';
import { startReloadable } from '../../lifecycle/reloadable-hub.ts';
import {
  BackedUpHub,
  backupToml,
  DAY_MS,
  FEW_DEAD_BYTES,
  HOUR_MS,
  HUB_TOML,
  listPoints,
  MemoryTarget,
  MINUTE_MS,
  newDirectory,
  noise,
  restoredValues,
  restoreHub,
  run,
  spyOn,
  succeed,
  URL,
  writeKey,
} from './fixture.ts';

const everyMinute = (settings = '') => backupToml(settings).replace('"1d"', '"1m"');
const metricsOf = async (node: BackedUpHub) => (await fetch(`${node.hub.adminUrl}/metrics`)).text();

describe('uploads', () => {
  it('only reads while the hub is idle: a byte every two minutes, and hourly listings', async () => {
    const target = new MemoryTarget();
    const node = await new BackedUpHub(everyMinute()).start();
    await node.append('a', ['x']);
    // A checkpoint of the retained messages follows the record.
    node.clock.skip(10 * MINUTE_MS);
    await expect.poll(() => node.log('__mqtt_retained').logEndOffset).toBe(2);
    const id = await node.point();
    const before = { ...target.calls };
    for (let minute = 0; minute < 90; minute++) {
      node.clock.skip(MINUTE_MS);
      await node.point();
    }
    expect(target.calls).toEqual({ ...before, get: before.get + 45, list: before.list + 3 });
    expect(node.status).toMatchObject({ lastPoint: { id }, isOverdue: false });
  });

  it('uploads nothing for $SYS messages and connected clients that only listen', async () => {
    const target = new MemoryTarget();
    const clock = new SkippingClock();
    const toml = HUB_TOML.replace('sys_interval = "0s"', '') + backupToml();
    const hub = await startHub(newDirectory(), toml, { clock });
    onTestFinished(() => hub.stop());
    const options = { clientId: 'listener', clean: false, keepalive: 0, reconnectPeriod: 0 };
    const client = await connectAsync(`mqtt://127.0.0.1:${hub.mqttPort}`, options);
    onTestFinished(() => client.endAsync(true));
    await client.subscribeAsync(['plant/#', '$SYS/broker/uptime'], { qos: 1 });
    const pointsAfter = async (minutes: number) => {
      for (let minute = 0; minute < minutes; minute++) {
        const message = once(client, 'message');
        clock.skip(MINUTE_MS);
        await message;
        expect((await hub.broker.continuousBackup!.takePoint()).state).toBe('ok');
      }
      return target.keys('points/');
    };
    const settled = await pointsAfter(15);
    expect(await pointsAfter(25)).toEqual(settled);
  });

  it.for([0, 1, 2])('reports batch %d as unreadable, and keeps the records around it', async (damaged) => {
    new MemoryTarget();
    const node = await new BackedUpHub('').start();
    const values = ['value-0', 'value-1', 'value-2'];
    for (const value of values) await node.append('a', [value]);
    await node.restart();
    await node.append('a', ['later']);
    const { path } = node.log('a').segments[0]!;
    await node.stop();
    const bytes = fs.readFileSync(path);
    bytes[bytes.indexOf(values[damaged]!)]! ^= 1;
    fs.writeFileSync(path, bytes);
    node.toml = backupToml();
    await node.start();
    await node.point();
    expect(node.status.warning).toContain(`offsets ${damaged} to ${damaged} of a-0 (unreadable`);
    expect(await succeed(`backups list ${URL}`)).toContain('were unreadable on the hub');
    expect(await restoredValues('a')).toEqual([...values.toSpliced(damaged, 1), 'later']);
  });

  it('packs the new records of all partitions into one object per point', async () => {
    const target = new MemoryTarget();
    const node = await new BackedUpHub().start();
    await node.api('POST /topics', { topic: 'a', partitions: 10 });
    await node.append('a', noise(100, 2000));
    await node.point();
    const [count, byteSize] = [target.objects.size, target.byteSize];
    await node.append(
      'a',
      Array.from({ length: 10 }, (_, partition) => ({ partition, value: 'x' })),
    );
    await node.point();
    expect(target.objects.size - count).toBe(2);
    expect(target.byteSize - byteSize).toBeLessThan(4000);
  });

  it('does not upload records again after compression, merging or a move', async () => {
    const target = new MemoryTarget();
    const node = new BackedUpHub(`${backupToml()}[[volume]]\nname = "cold"\npath = "cold"\n`);
    fs.mkdirSync(join(node.directory, 'cold'));
    await node.start();
    await node.api('POST /topics', { topic: 'a', config: { 'retention.ms': '-1' } });
    const values = noise(9, 20_000);
    for (const value of values) {
      await node.append('a', [value]);
      await node.restart();
    }
    const byteSize = target.byteSize;
    for (let round = 0; round < 2; round++) await node.store.maintain();
    expect(node.log('a').diskBytes).toBeLessThan(0.7 * node.log('a').byteSize);
    expect(node.log('a').segments.some(({ laterEpochs }) => laterEpochs)).toBe(true);
    await node.point();
    await polylog(node.hub, 'volumes move a cold');
    await expect.poll(() => segmentsUnder(join(node.directory, 'data'), '/a/')).toEqual([]);
    await node.restart();
    expect(target.byteSize - byteSize).toBeLessThan(4000);

    expect(await restoredValues('a')).toEqual(values);
    const directory = newDirectory();
    fs.mkdirSync(join(directory, 'cold'));
    await succeed(`restore ${URL} data --volume cold=cold`, directory);
    expect(segmentsUnder(join(directory, 'cold'))).not.toEqual([]);
  });

  it('keeps the leader epochs of segments that were merged before their upload', async () => {
    new MemoryTarget();
    const node = await new BackedUpHub('').start();
    await node.api('POST /topics', { topic: 'a', config: { 'retention.ms': '-1' } });
    for (let count = 0; count < 9; count++) {
      await node.append('a', [`v${count}`]);
      await node.restart();
    }
    await node.store.maintain();
    expect(node.log('a').segmentCount).toBeLessThan(4);
    node.toml = backupToml();
    await node.restart();
    const restored = await restoreHub();
    const epochEnds = (hub) => Array.from({ length: 9 }, (_, epoch) => hub.log('a').endOfEpoch(epoch));
    expect(epochEnds(restored)).toEqual(epochEnds(node));
    expect(await restored.records('a')).toEqual(await node.records('a'));
  });

  it('restores a merged segment without damage after compaction has removed the ends of its epochs', async () => {
    new MemoryTarget();
    const node = await new BackedUpHub('').start();
    const config = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0' };
    await node.api('POST /topics', { topic: 'a', config });
    const appendKeys = async (keys: string[]) => {
      for (const key of keys) await node.append('a', [{ key, value: 'v' }]);
      await node.restart();
    };
    const days = Array.from({ length: 9 }, (_, day) => day);
    for (const day of days) await appendKeys([`replaced${day}`, `kept${day}`, `removed${day}`]);
    await node.store.maintain();
    await appendKeys(days.flatMap((day) => [`replaced${day}`, `removed${day}`]));
    await node.store.maintain();
    expect(await node.records('a')).toHaveLength(27);
    node.toml = backupToml();
    await node.restart();
    const restored = await restoreHub();
    expect(await restored.records('a')).toEqual(await node.records('a'));
    await restored.store.maintain();
    expect(restored.log('a').damagedSegments).toEqual([]);
    const epochEnds = (hub) => days.map((epoch) => hub.log('a').endOfEpoch(epoch));
    expect(epochEnds(restored)).toEqual(epochEnds(node));
  });

  it('restores a merged segment if compaction has dropped epochs during its upload', async () => {
    new MemoryTarget();
    const node = await new BackedUpHub('').start();
    await node.api('POST /topics', { topic: 'a', config: { 'retention.ms': '-1' } });
    for (const key of 'abbbcdefg') {
      await node.append('a', [{ key, value: 'v' }]);
      await node.restart();
    }
    await node.store.maintain();
    const { read } = LogSlices.prototype;
    spyOn(LogSlices.prototype, 'read').mockImplementation(async function (log, offset, endOffset) {
      if (log.topic === 'a' && offset === 2 && !log.config.compacts) {
        await expect.poll(() => node.log('a') === log).toBe(true);
        log.setConfig({ ...log.config, compacts: true });
        await node.store.maintain();
      }
      return read.call(this, log, offset, endOffset);
    });
    node.toml = backupToml();
    await node.restart();
    expect(await node.records('a')).toHaveLength(7);
    expect(await (await restoreHub()).records('a')).toEqual(await node.records('a'));
  });

  it('keeps no file for every restart in the copy of a compacted log', async () => {
    new MemoryTarget();
    const node = await new BackedUpHub().start();
    const config = { 'cleanup.policy': 'compact', 'min.cleanable.dirty.ratio': '0' };
    await node.api('POST /topics', { topic: 'a', config });
    for (let day = 0; day < 20; day++) {
      await node.append('a', [{ key: 'state', value: `v${day}` }]);
      await node.restart();
      await node.store.maintain();
    }
    await node.point();
    const restored = await restoreHub();
    expect(restored.log('a').segmentCount).toBeLessThan(16);
    expect((await restored.values('a')).at(-1)).toBe('v19');
  });

  it('reports offsets that were deleted before their upload', async () => {
    new MemoryTarget();
    const node = await new BackedUpHub().start();
    await node.append('a', ['v0']);
    await node.point();
    await node.append('a', ['v1', 'v2', 'v3']);
    await node.log('a').deleteRecords(3);
    await node.point();
    expect(node.status).toMatchObject({
      missedOffsets: 2,
      warning: expect.stringContaining('1 to 2 of a-0'),
    });
    expect(await node.problems()).toEqual(['backup-at-risk']);
    expect(await succeed(`backups list ${URL}`)).toContain('offsets 1 to 2 of a-0 were deleted');
    expect(await restoredValues('a')).toEqual(['v3']);
  });

  it('counts more deleted ranges than a manifest lists', async () => {
    new MemoryTarget();
    const node = await new BackedUpHub().start();
    await node.append('a', ['v0']);
    await node.point();
    for (let index = 0; index < 102; index++) {
      await node.append(`t${index}`, ['v0', 'v1', 'v2']);
      await node.log(`t${index}`).deleteRecords(2);
    }
    await node.point();
    expect(node.status).toMatchObject({
      missedOffsets: 204,
      warning: expect.stringContaining('and 101 more ranges'),
    });
  });

  it('reports the deleted offsets of a topic that no point has seen', async () => {
    new MemoryTarget();
    const node = await new BackedUpHub().start();
    await node.append('a', ['v0', 'v1', 'v2']);
    await node.log('a').deleteRecords(2);
    await node.point();
    await node.append('a', ['v3']);
    await node.point();
    expect(node.status).toMatchObject({
      missedOffsets: 2,
      warning: expect.stringContaining('0 to 1 of a-0'),
    });
  });

  it('reports deleted offsets that only an abandoned point had uploaded', async () => {
    new MemoryTarget();
    const node = await new BackedUpHub().start();
    for (const topic of ['a', 'b']) await node.append(topic, ['v0']);
    await node.point();
    for (const topic of ['a', 'b']) await node.append(topic, ['v1', 'v2']);
    const { read } = LogSlices.prototype;
    const failing = spyOn(LogSlices.prototype, 'read').mockImplementation(function (log, ...rest) {
      return log.topic === 'b' ? Promise.reject(new Error('injected')) : read.call(this, log, ...rest);
    });
    expect((await node.attempt()).error).toBe('injected');
    failing.mockRestore();
    await node.log('a').deleteRecords(2);
    await node.point();
    expect(node.status).toMatchObject({
      missedOffsets: 1,
      warning: expect.stringContaining('1 to 1 of a-0'),
    });
  });
});

describe('a failing target', () => {
  it('becomes a problem, stays one across a restart, and needs no help to resume', async () => {
    const target = new MemoryTarget();
    const node = await new BackedUpHub(everyMinute()).start();
    await node.append('a', ['before']);
    await node.point();
    expect(await polylog(node.hub, 'backups status')).toMatch(/^1 +ok .* file:\/\/\/nas$/m);
    const metrics = await metricsOf(node);
    for (const name of Object.keys(METRICS).filter((name) => name.startsWith('backup_')))
      expect(metrics).toContain(`\npolylog_${name} `);

    const repair = target.fail('unavailable');
    await node.append('a', ['during']);
    expect(await node.attempt()).toMatchObject({ state: 'failing', isOverdue: false });
    expect(await node.problems()).toEqual(['backup-failing']);
    node.clock.skip(9 * MINUTE_MS);
    for (const step of [() => node.attempt(), () => node.restart()]) {
      await step();
      expect(await node.problems()).toEqual(['backup-overdue']);
      expect(await metricsOf(node)).toContain('\npolylog_backup_overdue 1');
      expect((await node.api('GET /backups')).items[0].ageMs).toBeGreaterThanOrEqual(9 * MINUTE_MS);
      await expect(polylog(node.hub, 'backups status')).rejects.toThrow('the target is unavailable');
    }

    repair();
    node.clock.skip(MINUTE_MS);
    await expect.poll(() => node.status).toMatchObject({ state: 'ok', isOverdue: false });
    expect(await node.problems()).toEqual([]);
    expect(await restoredValues('a')).toEqual(['before', 'during']);
  });

  it('holds up neither producers, retention nor a shutdown while it hangs', async () => {
    const target = new MemoryTarget();
    const node = await new BackedUpHub(everyMinute()).start();
    const config = {
      'segment.bytes': '16384',
      'retention.bytes': '40000',
      'compression.type': 'uncompressed',
    };
    await node.api('POST /topics', { topic: 'a', config });
    await node.append('a', noise(1, 10_000));
    const { around, calls } = target;
    const puts = calls.put;
    target.around = async (_method, _key, _perform, signal) => {
      await once(signal!, 'abort');
      throw signal!.reason;
    };
    void node.attempt();
    await expect.poll(() => calls.put).toBe(puts + 1);
    for (const value of noise(30, 10_000)) await node.append('a', [value]);
    await node.store.maintain();
    const data = join(node.directory, 'data');
    const files = fs.readdirSync(data, { recursive: true, encoding: 'utf8' });
    expect(files.filter((file) => /\d{20}\.log/.test(file)).length).toBeLessThan(10);
    node.clock.skip(9 * MINUTE_MS);
    expect(await node.problems()).toEqual(['backup-overdue']);
    await node.stop();
    expect(node.hub.logged.join()).not.toContain('stop-incomplete');
    expect(node.hub.logged.join()).toContain('no restore point was taken before the stop');
    expect(calls.put).toBe(puts + 1);

    target.around = around;
    await node.start();
    expect(await restoredValues('a')).toEqual(await node.values('a'));
  });

  it('gets the instant of the capture while it is slow, and the rest with the next point', async () => {
    const target = new MemoryTarget();
    const node = await new BackedUpHub().start();
    await node.append('a', ['captured']);
    const { around } = target;
    const during: string[] = [];
    target.around = async (method, _key, perform) => {
      during.push(`during ${method}`);
      await node.append('a', during.slice(-1));
      return perform();
    };
    const id = await node.point();
    target.around = around;
    await node.point();
    expect(await restoredValues('a', `--from ${id}`)).toEqual(['captured']);
    expect(await restoredValues('a')).toEqual(['captured', 'during put', ...during.slice(1)]);
  });

  it('is pruned while it is full', async () => {
    const target = new MemoryTarget(FEW_DEAD_BYTES);
    const node = await new BackedUpHub(backupToml('keep = "1d"')).start();
    await node.append('old', noise(10, 10_000));
    await node.point();
    await node.api('DELETE /topics/old');
    await node.point();
    const repair = target.fail('full', ['put']);
    await node.append('a', ['x']);
    node.clock.skip(DAY_MS + HOUR_MS);
    expect(await node.attempt()).toMatchObject({ state: 'failing', error: 'the target is full' });
    expect(target.byteSize).toBeLessThan(5000);
    await succeed(`backups verify ${URL}`);
    repair();
    await node.point();
    expect(await restoredValues('a')).toEqual(['x']);
  });
});

describe('configuration', () => {
  it('starts, changes and stops backups on a reload', async () => {
    const target = new MemoryTarget();
    const hub = await startReloadable('');
    const backup = hub.broker.continuousBackup!;
    expect(await backup.takePoint()).toMatchObject({ state: 'off' });
    await hub.reload(backupToml());
    const { generation } = await backup.takePoint();
    await hub.reload(everyMinute('keep = "2d"'));
    expect(await backup.takePoint()).toMatchObject({ generation, intervalMs: MINUTE_MS, keepMs: 2 * DAY_MS });
    const key = writeKey();
    await hub.reload(backupToml(`key_file = "${key}"`));
    const encrypted = await backup.takePoint();
    expect(encrypted.generation).not.toBe(generation);
    expect(await listPoints(`--key-file ${key} --from ${encrypted.generation}`)).toHaveLength(1);
    fs.writeFileSync(key, 'hunter2');
    expect(`${await hub.reload(backupToml(`key_file = "${key}"`))}`).toContain('must hold a 256-bit key');
    expect(await backup.takePoint()).toMatchObject({ state: 'ok', generation: encrypted.generation });
    fs.writeFileSync(key, '77'.repeat(32));
    await hub.reload(backupToml(`key_file = "${key}"`));
    await succeed(`backups verify ${URL} --key-file ${key} --from ${(await backup.takePoint()).generation}`);
    await hub.reload('');
    const calls = { ...target.calls };
    expect([(await backup.takePoint()).state, target.calls]).toEqual(['off', calls]);
  });

  it('signs with the S3 settings of the last reload, and shows the keys nowhere', async () => {
    const requests = [];
    const { server: certificate, caFile } = await createCertificates(newDirectory());
    const { cert, key } = certificate;
    const server = createServer({ cert, key }, async (request, response) => {
      await buffer(request);
      requests.push(request);
      // Real servers quote the key ID and the token in their errors.
      response
        .writeHead(403)
        .end(`<Error><Code>AccessDenied</Code>${JSON.stringify(request.headers)}</Error>`);
    });
    await once(server.listen(0, '127.0.0.1'), 'listening');
    onTestFinished(() => void server.close());
    const endpoint = `https://127.0.0.1:${server.address().port}`;
    const toml = (suffix) => `[backup]
url = "s3://bucket/hub"
endpoint = "${endpoint}"
region = "region-${suffix}"
${suffix === 1 ? '' : `ca = "${caFile}"`}
access_key_id = "SECRETID${suffix}"
secret_access_key = "SECRETKEY${suffix}"
session_token = "SECRETTOKEN${suffix}"
`;
    const hub = await startReloadable(toml(1));
    expect([(await hub.broker.continuousBackup!.takePoint()).state, requests]).toEqual(['failing', []]);
    const shown = [...(await hub.reload(toml(2)))];
    expect((await hub.broker.continuousBackup!.takePoint()).error).toContain('AccessDenied');
    expect(requests.at(-1).headers).toMatchObject({
      authorization: expect.stringMatching(/SECRETID2\/\d+\/region-2\//),
      'x-amz-security-token': 'SECRETTOKEN2',
    });

    for (const path of ['api/v1/backups', 'api/v1/problems', 'api/v1/config', 'metrics']) {
      const response = await fetch(`${hub.adminUrl}/${path}`);
      expect(response.status, path).toBe(200);
      shown.push(await response.text());
    }
    const environment = {
      POLYLOG_BACKUP_ENDPOINT: endpoint,
      POLYLOG__BACKUP__CA: caFile,
      POLYLOG_BACKUP_ACCESS_KEY_ID: 'SECRETID',
      POLYLOG_BACKUP_SECRET_ACCESS_KEY: 'SECRETKEY',
      POLYLOG_BACKUP_SESSION_TOKEN: 'SECRETTOKEN',
    };
    for (const command of [
      `backups status --admin ${hub.adminUrl}`,
      'backups list s3://bucket/hub',
      'backups list s3://SECRETID:SECRETKEY@bucket/hub',
      'restore s3://bucket/hub --verify-only',
    ]) {
      const { exitCode, out, err } = await run(command, hub.directory, environment);
      expect(exitCode, command).not.toBe(0);
      shown.push(out, err);
    }
    expect(requests.at(-1).headers['x-amz-security-token']).toBe('SECRETTOKEN');
    shown.push(await succeed('check --print --config polylog.toml', hub.directory, environment));
    for (const mistake of [
      toml(3).replace('s3://', 's3://SECRETID:SECRETKEY@'),
      toml(3).replace('https://', 'https://SECRETID:SECRETKEY@'),
      toml(3).replace('"SECRETKEY3"', 'SECRETKEY3'),
      toml(3).replace('secret_access_key', 'secret_key'),
    ])
      shown.push(...(await hub.reload(mistake)));
    const node = await new BackedUpHub(toml(4)).start();
    expect(node.hub.logged.join()).toContain('backup-point-failed');
    expect(
      [...shown, ...node.hub.logged, node.status.error].filter((text) => /SECRET[A-Z]/.test(text)),
    ).toEqual([]);
  });
});
