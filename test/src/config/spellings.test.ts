// biome-ignore-all lint/suspicious/noTemplateCurlyInString: these are configuration variables.
// Common alternative spellings of a configuration load with their obvious meaning, and ambiguous ones are rejected.
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { homedir, tmpdir } from 'node:os';
import path from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { loadConfig } from '../../../src/config/load.ts';
import { printConfig } from '../../../src/config/print.ts';
import { formatIssue } from '../../../src/config/sources.ts';
import { configErrors, LISTENER, validConfig } from './fixtures.ts';

const INT64_MAX = '9223372036854775807';

function fileOptions(content: string | Buffer) {
  const workingDirectory = mkdtempSync(path.join(tmpdir(), 'polylog-spellings-'));
  onTestFinished(() => rmSync(workingDirectory, { recursive: true }));
  writeFileSync(path.join(workingDirectory, 'polylog.toml'), content);
  return { file: 'polylog.toml', environment: {}, settings: [], workingDirectory };
}

describe('topic configs', () => {
  it.each([
    ['retention.ms', '"7 days"', '604800000'],
    ['retention.ms', '"1H 30min"', '5400000'],
    ['retention.ms', INT64_MAX, INT64_MAX],
    ['retention.ms', '"${UNSET:-1d}"', '86400000'],
    ['retention.ms', '"${UNSET:-1}"', '-1'],
    ['retention.ms', '"${UNSET:--1}"', '-1'],
    ['retention.bytes', '"${UNSET:-1}"', '-1'],
    ['retention.bytes', '"1gb"', '1000000000'],
    ['retention.bytes', '"1 gib"', '1073741824'],
    ['retention.bytes', '"64Mi"', '67108864'],
    ['flush.messages', INT64_MAX, INT64_MAX],
    ['min.insync.replicas', '"1"', '1'],
    ['cleanup.policy', '"Delete, Compact"', 'compact,delete'],
    ['message.timestamp.type', '"logappendtime"', 'LogAppendTime'],
    ['compression.type', '"LZ4"', 'lz4'],
    ['compression.zstd.level', '-5', '-5'],
    ['segment.jitter.ms', '"5m"', '300000'],
    ['index.interval.bytes', '"8KiB"', '8192'],
    ['local.retention.ms', '-2', '-2'],
    ['preallocate', 'true', 'true'],
    ['leader.replication.throttled.replicas', '"0:1,1:1"', '0:1,1:1'],
  ])('reads %s = %s as %s', (key, written, value) => {
    const config = validConfig(`[[topic]]\nname = "t"\nconfig = { ${key} = ${written} }`);
    expect(config.broker.declaredTopics[0]?.config).toEqual({ [key]: value });
    // The printed form has the defaults that derive from the machine.
    const valuesOf = ({ validated, broker }: typeof config) => ({
      ...validated,
      kafka: broker.kafka,
      storage: broker.storage,
      listener: broker.listeners,
    });
    expect(valuesOf(validConfig(printConfig(config.raw)))).toEqual(valuesOf(config));
  });

  it.each([
    ['retention.ms = "6M"', 'retention.ms: must be milliseconds or a duration'],
    ['retention.ms = " "', 'retention.ms: must be milliseconds or a duration'],
    ['retention.bytes = "1G"', 'retention.bytes: must be bytes or a size'],
    ['retention.ms = 9223372036854775808', `retention.ms: must be from -1 to ${INT64_MAX}`],
    [`segment.bytes = ${INT64_MAX}`, 'segment.bytes: must be from 1024 to 2147483647'],
    ['retention.mss = 1', 'retention.mss: unknown key (did you mean retention.ms?)'],
    ['flush.ms = 2', 'flush.ms: is set twice'],
    ['compression.type = "brotli"', 'compression.type: must be'],
    ['compression.gzip.level = 0', 'compression.gzip.level: must be -1 or an integer from 1 to 9, not 0'],
    ['segment.jitter.ms = "soon"', 'segment.jitter.ms: must be milliseconds or a duration'],
    [
      'remote.storage.enable = true',
      'remote.storage.enable: must be false (tiered storage is not supported)',
    ],
  ])('rejects %s and names its line', (line, message) => {
    expect(configErrors(`[topics.config]\n"flush.ms" = 1\n${line}`)).toEqual([
      expect.stringContaining(`polylog.toml:3: topics.config.${message}`),
    ]);
  });

  it.each([
    ['topic."a.b".config."retention.ms"=1d', { 'retention.ms': '86400000' }],
    [`topic.a.b.config.'retention.ms' = "1d"`, { 'retention.ms': '86400000' }],
    ['topic.a.b.config.min.cleanable.dirty.ratio=0.25', { 'min.cleanable.dirty.ratio': '0.25' }],
  ])('applies --set %s', (setting, config) => {
    const { broker } = validConfig('[[topic]]\nname = "a.b"', { settings: [setting] });
    expect(broker.declaredTopics[0]?.config).toEqual(config);
  });
});

it('ignores the case of keys and choices, but keeps that of free text', () => {
  const { log, broker } = validConfig('[Log]\nLEVEL = "DEBUG"\n[server]\nrack = "North"');
  expect([log.level, broker.rack]).toEqual(['debug', 'North']);
});

it.each([
  [{}, 1],
  [{ COUNT: '' }, 1],
  [{ COUNT: '4' }, 4],
])('reads a shell-style default with the environment %j', (environment, partitions) => {
  expect(validConfig('topics.partitions = "${COUNT:-1}"', { environment }).broker.topics.partitions).toBe(
    partitions,
  );
});

it.each([
  ['\n', 'polylog.toml: has no settings'],
  ['# Polylog\r\n  # [server]', 'polylog.toml: has no settings'],
  ['log.level =\u00A0"info"', 'column 12 is a non-breaking space'],
  ['log.level = “info”', 'column 13 is a typographic quote'],
])('names the cause when it rejects %j', (text, message) => {
  expect(configErrors(text)).toEqual([expect.stringContaining(message)]);
});

describe('listeners', () => {
  const boundTo = (bind: string) => LISTENER.replace('127.0.0.1:9092', bind);

  it('accepts a plaintext scheme', () => {
    expect(validConfig(boundTo('PLAINTEXT://[::1]:1')).broker.listeners).toMatchObject([
      { host: '::1', port: 1 },
    ]);
  });

  it('requires anonymous = true for an empty host, which means all interfaces', () => {
    expect(configErrors(boundTo('PLAINTEXT://:1'))).toEqual([
      expect.stringContaining('0.0.0.0:1 is reachable'),
    ]);
  });

  it.each(['SSL', 'SASL_PLAINTEXT', 'mqtts'])('rejects the scheme %s', (scheme) => {
    expect(configErrors(boundTo(`${scheme}://127.0.0.1:1`))).toEqual([
      expect.stringContaining('must be "host:port"'),
    ]);
  });

  it('defaults to the packaged listeners, which can be overridden', () => {
    expect(
      validConfig('[server]', { settings: ['listener.mqtt.bind=127.0.0.1:1'] }).broker.listeners[1]?.port,
    ).toBe(1);
    expect(validConfig('[server]').broker.listeners).toEqual(
      validConfig(readFileSync('config/polylog.toml', 'utf8')).broker.listeners,
    );
  });
});

describe('the data directory', () => {
  it.each([
    ['~/data', path.join(homedir(), 'data')],
    ['${UNSET:-~/data}', path.join(homedir(), 'data')],
    ['${UNSET:-./data}', '/srv/hub/data'],
    ['~data', '/srv/hub/~data'],
  ])('resolves %s', (written, dataDirectory) => {
    expect(validConfig(`server.data_dir = "${written}"`)).toMatchObject({
      broker: { dataDirectory },
      warnings: [],
    });
  });

  it.each([
    ['~/data', '~/data'],
    ['${UNSET:-./data}', '-./data'],
  ])('%s stays at %s, with a warning, if version 0.1.0 stored data there', async (written, literal) => {
    const options = fileOptions(`server.data_dir = "${written}"`);
    const directory = path.join(options.workingDirectory, literal);
    mkdirSync(path.join(directory, 'meta'), { recursive: true });
    const { config } = await loadConfig(options);
    expect(config?.broker.dataDirectory).toBe(directory);
    expect(config?.warnings.map(formatIssue)).toEqual([expect.stringContaining(`using ${directory}`)]);
  });
});

it('reads UTF-8, UTF-16LE and UTF-16BE with a byte order mark', async () => {
  const text = `\uFEFF[server]\r\nrack = "Süd"\r\n`;
  for (const bytes of [
    Buffer.from(text),
    Buffer.from(text, 'utf16le'),
    Buffer.from(text, 'utf16le').swap16(),
  ]) {
    expect((await loadConfig(fileOptions(bytes))).config?.broker.rack).toBe('Süd');
  }
});
