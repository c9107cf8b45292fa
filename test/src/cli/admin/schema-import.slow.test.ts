// A move from another registry: what `schemas import` copies, reserves and reports.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import { afterAll, beforeAll, expect, it, onTestFinished } from 'vitest';
import { startHub, type TestHub } from '../../../helpers/hub.ts';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { avro, avroReferringTo, type RegistryCall, registryAt } from '../../../helpers/schema-registry.ts';
import { captureCommand } from '../run-command.ts';

const directory = temporaryDirectory();
let hub: TestHub;
let call: RegistryCall;

async function start(): Promise<void> {
  hub = await startHub(directory.path);
  call = registryAt(hub.adminUrl);
}

beforeAll(start);
afterAll(async () => {
  await hub.stop();
  directory.remove();
});

const run = (source: string, input = '') =>
  captureCommand(`schemas import ${source}`, input, { environment: { POLYLOG_ADMIN: hub.adminUrl } });
const version = (subject: string, id: number, content: object = avro(`R${id}`)) => ({
  subject,
  version: 1,
  id,
  ...content,
});
const register = async (subject: string, content: object) =>
  (await call(`POST /subjects/${subject}/versions`, content)).body;

/** A registry that answers the given paths, and has no settings for other subjects. */
async function serve(responses: Record<string, unknown>): Promise<string> {
  const server = createServer(({ url = '' }, response) => {
    const body = responses[url] ?? { error_code: url.startsWith('/mode') ? 40409 : 40408 };
    response.writeHead(Object(body).error_code ? 404 : 200).end(JSON.stringify(body));
  });
  await once(server.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void server.close().closeAllConnections());
  return `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
}

it('never gives the ID of a refused schema to a new one, also after a restart', async () => {
  const file = [
    version('good', 1),
    version('bad', 2, { schema: '{"type":"nothing"}' }),
    version(':.other:context', 3),
  ];
  const { exitCode, err } = await run('-', JSON.stringify(file));
  expect([exitCode, err]).toEqual([1, expect.stringMatching(/bad version 1: Invalid schema.*\n.*Contexts/)]);
  await hub.stop();
  await start();
  expect(await register('new', avro('New'))).toMatchObject({ id: 4 });
  expect((await call('GET /schemas/ids/2')).status).toBe(404);
  expect((await run('-', JSON.stringify([version('bad', 2)]))).exitCode).toBe(0);
});

it('reserves the ID of a schema that another tool fails to import', async () => {
  await call('PUT /mode/tool', { mode: 'IMPORT' });
  expect(await register('tool', { schema: '{', id: 10 })).toMatchObject({ error_code: 42201 });
  expect(await register('after-tool', avro('AfterTool'))).toMatchObject({ id: 11 });
  expect((await call('PUT /schemas/max-id', { maxId: 5 })).body).toEqual({ maxId: 11 });
  expect((await call('PUT /schemas/max-id', { maxId: 2 ** 31 })).status).toBe(400);
  expect((await call('GET /schemas/ids/1?fetchMaxId=true')).body).toMatchObject({ maxId: 11 });
});

it('imports defaults of the wrong type, and lets their producers go on', async () => {
  const legacy = (...names: string[]) => ({
    schema: JSON.stringify({
      type: 'record',
      name: 'Legacy',
      fields: names.map((name) => ({ name, type: 'string', default: name === 'fits' ? '' : null })),
    }),
  });
  const refusal = (name: string) => ({
    error_code: 42201,
    message: expect.stringContaining(`field "${name}"`),
  });
  expect(await register('legacy', legacy('a'))).toEqual(refusal('a'));
  expect((await run('-', JSON.stringify([version('legacy', 20, legacy('a'))]))).exitCode).toBe(0);
  expect((await hub.broker.hub.schemas.loadReader(20))?.decode(Buffer.from('\x02x'))).toEqual({ a: 'x' });
  expect(await register('legacy', legacy('a'))).toMatchObject({ id: 20 });
  expect(await register('legacy-copy', legacy('a'))).toMatchObject({ id: 20 });
  expect(await register('legacy', legacy('a', 'fits'))).toMatchObject({ version: 2 });
  expect(await register('legacy', legacy('a', 'b'))).toEqual(refusal('b'));
});

it('registers lookaround, and imports a pattern that only Java reads', async () => {
  const json = (pattern: string) => ({ schemaType: 'JSON', schema: JSON.stringify({ pattern }) });
  const { id } = await register('lookaround', json('^(?!x)'));
  const reader = await hub.broker.hub.schemas.loadReader(id);
  expect(['"a"', '"x"'].map((text) => reader?.validate(Buffer.from(text)) === undefined)).toEqual([
    true,
    false,
  ]);
  expect(await register('java', json('(?>a)'))).toMatchObject({ error_code: 42201 });
  expect((await run('-', JSON.stringify([version('java', 30, json('(?>a)'))]))).exitCode).toBe(0);
});

it('does not attach a schema to another one than it referred to', async () => {
  await register('part', avro('Part', 'local'));
  const file = [
    version('whole', 41, avroReferringTo('Part', 'part')),
    version('part', 40, avro('Part', 'remote')),
  ];
  expect((await run('-', JSON.stringify(file))).err).toContain(
    'whole version 1: It refers to part version 1, which was not',
  );
  expect((await call('GET /schemas/ids/41')).status).toBe(404);
});

const idsOf = async (subject: string) =>
  (await call(`GET /schemas?subjectPrefix=${subject}&deleted=true`)).body
    .map(({ version, id, deleted }) => `${version}:${id}${deleted ? ' deleted' : ''}`)
    .join(', ');

it('moves the versions that were registered after the reservation only with --renumber', async () => {
  await call('PUT /schemas/max-id', { maxId: 45 });
  await call('PUT /config/early', { compatibility: 'NONE' });
  for (const name of ['R42', 'Withdrawn']) await register('early', avro(name));
  await call('DELETE /subjects/early/versions/2');
  const early = [42, 43, 44].map((id, index) => ({ ...version('early', id), version: index + 1 }));
  const file = JSON.stringify([...early, version('same-id', 42)]);
  expect(await run('-', file)).toMatchObject({ exitCode: 1, err: expect.stringContaining('add --renumber') });
  expect(await idsOf('early')).toBe('1:46, 2:47 deleted, 3:44');
  for (const isFirst of [true, false]) {
    const { exitCode, err } = await run('--renumber -', file);
    expect([exitCode, err.includes('early version 1 is now version 4')], err).toEqual([0, isFirst]);
    await hub.stop();
    await start();
    expect(await idsOf('early')).toBe('1:42, 2:43, 3:44, 4:46, 5:47 deleted');
  }
});

it('does not move a version that a live or soft-deleted schema refers to', async () => {
  await register('base', avro('Base'));
  await register('derived', avroReferringTo('Base', 'base'));
  onTestFinished(async () => void (await call('DELETE /subjects/derived?permanent=true')));
  for (const isDeleted of [false, true]) {
    if (isDeleted) await call('DELETE /subjects/derived');
    const { err } = await run('--renumber -', JSON.stringify([version('base', 45)]));
    expect(err).toContain('schema 49 refers to it');
    expect(await idsOf('base')).toBe('1:48');
  }
});

it('renumbers only in IMPORT mode and within the range of versions, and ignores a repetition', async () => {
  await register('direct', avro('Base'));
  const renumber = async (maxVersion: unknown) =>
    (await call('POST /subjects/direct/renumber', { maxId: 45, maxVersion })).body;
  expect((await renumber(2)).message).toContain('IMPORT mode');
  await call('PUT /mode/direct?force=true', { mode: 'IMPORT' });
  expect((await renumber('2')).message).toContain('must be an integer');
  expect((await renumber(2 ** 31 - 1)).message).toContain('cannot exceed');
  expect([await renumber(2), await renumber(2)]).toEqual([[{ from: 1, to: 3 }], []]);
});

const pair = [version('layout-a', 50), version('layout-b', 51)];
const indented = (value: unknown) => JSON.stringify(value, null, 2);

it.each([
  ['an indented array', indented(pair)],
  ['indented objects', pair.map(indented).join('\r\n\r\n')],
  ['lines', `${pair.map((item) => JSON.stringify(item)).join('\n')}\n\n`],
  ['pages', `${pair.map((item) => JSON.stringify([item])).join('')}[]`],
  ['comments', `// Saved on Monday\n${indented(pair)}`],
])('reads a file of %s, and says that it has no settings', async (_, text) => {
  expect(await run('-', text)).toMatchObject({
    exitCode: 0,
    out: 'Imported 2 versions of 2 subjects.\n',
    err: expect.stringMatching(/^warning: A file has no compatibility levels/),
  });
});

it.each([
  [' \n', /input:1: the file is empty/],
  [indented(pair).replace(/\n]$/, ',\n]'), /input:13: invalid JSON: remove the comma before ]/],
  [pair.map(indented).join(',\n'), /input:6: invalid JSON: remove the comma between/],
  [indented(pair).slice(0, -2), /input:13: invalid JSON: a closing ] is missing/],
  [indented([pair[0], { ...pair[1], id: undefined }]), /input:8: this is not a schema version: "id"/],
])('names the line and the fix of a faulty file (%#)', async (text, message) => {
  expect(await run('-', text)).toMatchObject({ exitCode: 1, out: '', err: expect.stringMatching(message) });
});

it('fails for a file that ends with a full page, unless a shorter one follows', async () => {
  const page = JSON.stringify(Array(1000).fill(pair[0]));
  expect(await run('-', page)).toMatchObject({ exitCode: 1, err: expect.stringContaining('&offset=1000') });
  expect((await run('-', `${page}\n[]`)).exitCode).toBe(0);
});

it('names the keys of PUT /config that have no effect', async () => {
  const body = { compatibility: 'FULL', compatibilityGroup: 'major', alias: null, validateFields: false };
  expect((await call('PUT /config/keys', body)).body).toEqual({
    compatibility: 'FULL',
    ignored: ['compatibilityGroup'],
  });
  expect(hub.logged.filter((line) => line.includes('schema-config-ignored'))).toHaveLength(1);
  expect((await call('PUT /config/keys', { alias: 'other' })).body).toEqual({
    error_code: 42203,
    message: expect.stringContaining('["alias"] are not supported'),
  });
});

it.each(['READONLY', 'READONLY_OVERRIDE'])(
  'copies a registry in %s mode with all pages and settings, repeatably',
  async (mode) => {
    const unsorted = { schemaType: 'JSON', schema: '{"type":"null","title":"a"}' };
    const versions = [version('page-1', 60, unsorted), version('page-2', 61)];
    const url = await serve({
      '/config': { compatibilityLevel: 'FORWARD', normalize: true, validateFields: false },
      '/mode': { mode },
      '/subjects?deleted=true': ['page-1'],
      '/subjects?deleted=true&offset=1': ['page-2'],
      '/subjects?deleted=true&offset=2': [],
      ...Object.fromEntries(
        versions.flatMap((one) => [
          [`/subjects/${one.subject}/versions`, one.id === 61 ? { error_code: 40401 } : [1]],
          [`/subjects/${one.subject}/versions?deleted=true`, [1]],
          [`/subjects/${one.subject}/versions/1?deleted=true`, one],
        ]),
      ),
      '/config/page-1': {
        normalize: true,
        alias: 'other',
        defaultRuleSet: { domainRules: [{ name: 'encrypt' }] },
      },
      '/mode/page-1': { mode: 'READONLY' },
      '/mode/page-2': { mode: 'IMPORT' },
      '/schemas/ids/61?fetchMaxId=true': { maxId: 100 },
    });
    for (const _ of [1, 2]) {
      const { exitCode, out } = await run(`${url} -o json`);
      expect([exitCode, JSON.parse(out)]).toEqual([
        0,
        {
          versions: 2,
          subjects: 2,
          maxId: 100,
          failures: [],
          warnings: [
            'These settings of subject page-2 were not copied: mode IMPORT.',
            'These settings of subject page-1 were not copied: alias, defaultRuleSet.',
            expect.stringContaining(`now ${mode}, like its source`),
          ],
        },
      ]);
    }
    const read = async (path: string) => (await call(`GET ${path}`)).body;
    expect(
      await Promise.all(
        [
          '/config',
          '/mode',
          '/mode/page-1',
          '/schemas/ids/60?fetchMaxId=true',
          '/subjects?deletedOnly=true',
        ].map(read),
      ),
    ).toMatchObject([
      { compatibilityLevel: 'FORWARD', normalize: true },
      { mode },
      { mode: 'READONLY' },
      { schema: unsorted.schema, maxId: 100 },
      ['page-2'],
    ]);
    expect(await read('/config/page-1')).toMatchObject({ normalize: true });
  },
);
