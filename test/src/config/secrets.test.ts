// Secrets read through `POLYLOG__…_FILE` variables.
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import path from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { printConfig } from '../../../src/config/print.ts';
import { configErrors, LISTENER, validConfig } from './fixtures.ts';

function secretFile(content: string | Buffer): string {
  const directory = mkdtempSync(path.join(tmpdir(), 'polylog-secret-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const file = path.join(directory, 'secret');
  writeFileSync(file, content);
  return file;
}

it('strips the trailing newline', () => {
  const environment = { POLYLOG__SERVER__RACK_FILE: secretFile('a secret rack\n') };
  expect(validConfig(LISTENER, { environment }).broker.rack).toBe('a secret rack');
});

const rackFrom = (content: string | Buffer) => ({
  environment: { POLYLOG__SERVER__RACK_FILE: secretFile(content) },
});

it.each([
  ['UTF-8 with a byte order mark', '\uFEFFchänge-me\r\n'],
  ['UTF-16LE', Buffer.from('\uFEFFchänge-me\r\n', 'utf16le')],
  ['UTF-16BE', Buffer.from('\uFEFFchänge-me', 'utf16le').swap16()],
  ['a repeated byte order mark', '\uFEFF\uFEFFchänge-me'],
  ['trailing blank lines', 'chänge-me\r\r\n  \n\n'],
])('reads %s', (_, content) => {
  const { broker, warnings } = validConfig(LISTENER, rackFrom(content));
  expect([broker.rack, warnings]).toEqual(['chänge-me', []]);
});

it.each([
  ['hunter2\r', 'has CR-only line ends'],
  ['hunter2\u00A0\n', 'contains a no-break space'],
  [Buffer.from('hunter2ä', 'latin1'), 'is not UTF-8 text'],
  [Buffer.from('\xff\xfe\0\0h\0\0\0', 'latin1'), 'save the file as UTF-8'],
  [Buffer.from('hunter2', 'utf16le'), 'save the file as UTF-8'],
  [Buffer.from('hunter2', 'utf16le').swap16(), 'save the file as UTF-8'],
])('names the cause for %j', (content, cause) => {
  const errors = configErrors(LISTENER, rackFrom(content));
  expect(errors).toEqual([expect.stringContaining(cause)]);
  expect(errors.join()).not.toContain('hunter2');
});

it('keeps a trailing space and warns about it', () => {
  const { broker, warnings } = validConfig(LISTENER, rackFrom('a \r\n'));
  expect([broker.rack, warnings]).toMatchObject([
    'a ',
    [{ message: expect.stringContaining('white space') }],
  ]);
});

it.each([
  ['# comment\r[server]\r', 'CR-only line ends'],
  ['[server]\nnode_id = 1\u00A0\n', 'column 12 is a non-breaking space'],
  ['[mqtt]\ncopied_headers = "ignore\u00A0x"', 'non-breaking space'],
  ['```toml\n[server]\n```\n', 'Markdown code fence'],
  ['[storage]\r\nflush_linger = 20ms # less wear\r\n', 'value with a unit in quotes'],
])('names the cause for the configuration %j', (text, cause) => {
  expect(configErrors(text).join()).toContain(cause);
});

it('converts types and addresses array elements by name', () => {
  const environment = {
    POLYLOG__MQTT__RECEIVE_MAXIMUM_FILE: secretFile('7'),
    POLYLOG__LISTENER__kafka__BIND_FILE: secretFile('127.0.0.1:5\r\n'),
  };
  const { broker } = validConfig(LISTENER, { environment });
  expect([broker.mqtt.receiveMaximum, broker.listeners[0]?.port]).toEqual([7, 5]);
});

it('redacts the value in output and errors', () => {
  const file = secretFile('hunter2');
  const output = printConfig(
    validConfig(LISTENER, { environment: { POLYLOG__SERVER__RACK_FILE: file } }).raw,
  );
  expect(output).toMatch(/^rack = "\(a secret\)" +# POLYLOG__SERVER__RACK_FILE$/m);
  expect(output).not.toContain('hunter2');
  const errors = configErrors(LISTENER, { environment: { POLYLOG__MQTT__RECEIVE_MAXIMUM_FILE: file } });
  expect(errors).toEqual([
    `POLYLOG__MQTT__RECEIVE_MAXIMUM_FILE: mqtt.receive_maximum: ${file} contains an invalid value for this key`,
  ]);
});

it.each([
  ['a missing file', '/nowhere/secret', /cannot read the file: ENOENT/],
  ['a directory', tmpdir(), /cannot read the file: EISDIR/],
])('rejects %s', (_, file, message) => {
  expect(configErrors(LISTENER, { environment: { POLYLOG__SERVER__RACK_FILE: file } })).toEqual([
    expect.stringMatching(message),
  ]);
});

it('rejects a second variable for the same key', () => {
  const environment = { POLYLOG__SERVER__RACK: 'a', POLYLOG__SERVER__RACK_FILE: secretFile('b') };
  expect(configErrors(LISTENER, { environment })).toEqual([
    'POLYLOG__SERVER__RACK_FILE: sets the same key as another variable (unset it or POLYLOG__SERVER__RACK)',
  ]);
});

it('rejects an unknown key', () => {
  const [error] = configErrors(LISTENER, { environment: { POLYLOG__SERVER__ROCK_FILE: secretFile('b') } });
  expect(error).toContain('did you mean POLYLOG__SERVER__RACK?');
});

it('is overridden by a flag', () => {
  const environment = { POLYLOG__SERVER__RACK_FILE: secretFile('b') };
  expect(validConfig(LISTENER, { environment, settings: ['server.rack=c'] }).broker.rack).toBe('c');
});

it('reads a secret that contains the replacement character', () => {
  expect(validConfig(LISTENER, rackFrom('a\uFFFDb')).broker.rack).toBe('a\uFFFDb');
});

it("names a value that exceeds the parser's stack", () => {
  expect(configErrors(`a = "${'x'.repeat(1_000_000)}"`)).toEqual([expect.stringContaining('too long')]);
});
