// Calls every route with the valid and invalid requests in contract/, and validates the responses against the OpenAPI
// document.

import { Validator } from '@seriousme/openapi-schema-validator';
import { afterAll, beforeAll, beforeEach, describe, expect, it } from 'vitest';
import * as z from 'zod';
import { SCHEMA_ROUTES } from '../../../src/features/schemas/registry/schema-routes.ts';
import { SETTINGS_ROUTES } from '../../../src/features/schemas/registry/settings-routes.ts';
import { SUBJECT_ROUTES } from '../../../src/features/schemas/registry/subject-routes.ts';
import { bridgeTo } from '../../end-to-end/bridge-fixture.ts';
import { startMockBroker } from '../../helpers/mock-broker.ts';
import { SinkEndpoint } from '../../helpers/sink-endpoint.ts';
import { type AdminFixture, type AdminResponse, openAdmin } from './admin-fixture.ts';
import type { Area, ValidCall } from './contract/area.ts';
import { commandsArea } from './contract/commands-area.ts';
import { configArea } from './contract/config-area.ts';
import { delayedArea } from './contract/delayed-area.ts';
import { groupsArea } from './contract/groups-area.ts';
import { hubArea } from './contract/hub-area.ts';
import { metricsArea } from './contract/metrics-area.ts';
import { monitoringArea } from './contract/monitoring-area.ts';
import { MQTT_TOML, mqttArea } from './contract/mqtt-area.ts';
import { queuesArea } from './contract/queues-area.ts';
import { quotasArea } from './contract/quotas-area.ts';
import { recordsArea } from './contract/records-area.ts';
import { securityArea } from './contract/security-area.ts';
import { sinksArea, sinksToml } from './contract/sinks-area.ts';
import { TOPICS_TOML, topicsArea } from './contract/topics-area.ts';
import { TRANSACTIONS, transactionsArea } from './contract/transactions-area.ts';
import { basic, openSecuredAdmin } from './secured-fixture.ts';

const AREAS: readonly Area[] = [
  hubArea,
  configArea,
  groupsArea,
  topicsArea,
  recordsArea,
  transactionsArea,
  mqttArea,
  commandsArea,
  metricsArea,
  monitoringArea,
  queuesArea,
  quotasArea,
  sinksArea,
  delayedArea,
  securityArea,
];
const ROUTES = Object.fromEntries(AREAS.flatMap(({ routes }) => Object.entries(routes)));
const METHODS = ['POST', 'PUT', 'PATCH', 'DELETE', 'OPTIONS'];

type Content = Readonly<Record<string, { readonly schema: object }>>;

interface Operation {
  readonly operationId: string;
  readonly summary: string;
  readonly tags: readonly string[];
  readonly responses: Readonly<Record<string, { readonly description: string; readonly content?: Content }>>;
}

interface Document {
  readonly openapi: string;
  readonly servers: readonly { readonly url: string }[];
  readonly tags: readonly { readonly name: string }[];
  readonly paths: Readonly<Record<string, Readonly<Record<string, Operation>>>>;
  readonly components: { readonly schemas: Readonly<Record<string, { readonly examples?: unknown[] }>> };
}

let admin: AdminFixture;
let secured: AdminFixture;
let endpoint: SinkEndpoint;
let document: Document;

const remote = await startMockBroker({});
afterAll(remote.close);

beforeAll(async () => {
  endpoint = await SinkEndpoint.start();
  admin = await openAdmin({
    toml: TOPICS_TOML + MQTT_TOML + sinksToml(endpoint.port) + bridgeTo(remote.port, 'out = ["bridged/#"]'),
    hidden: ['hidden'],
    transactions: TRANSACTIONS,
  });
  secured = asAdmin(await openSecuredAdmin());
  for (const area of AREAS) await area.prepare?.(area.isSecured ? secured : admin);
  document = (await admin.call('/api/v1/openapi.json')).body as Document;
});

afterAll(() => Promise.all([admin.close(), secured.close(), endpoint.close()]));

function asAdmin(fixture: AdminFixture): AdminFixture {
  const call: AdminFixture['call'] = (pathOrCall) => {
    const request = typeof pathOrCall === 'string' ? { path: pathOrCall } : pathOrCall;
    return fixture.call({ ...request, headers: { ...basic('admin'), ...request.headers } });
  };
  return { ...fixture, call };
}

const methodOf = (route: string): string => route.slice(0, route.indexOf(' '));
const pathOf = (route: string): string => route.slice(route.indexOf(' ') + 1);

/** Caches compiled schemas, because each compilation includes all component schemas. */
const schemaCache = new Map<string, z.ZodType>();

function readSchema(schema: object): z.ZodType {
  const text = JSON.stringify(schema);
  const known = schemaCache.get(text) ?? compileSchema(schema);
  schemaCache.set(text, known);
  return known;
}

function compileSchema(schema: object): z.ZodType {
  const withDefinitions = { ...schema, $defs: document.components.schemas };
  const local = JSON.stringify(withDefinitions).replaceAll('"#/components/schemas/', '"#/$defs/');
  // OpenAPI 3.1 uses JSON Schema 2020-12.
  return z.fromJSONSchema(JSON.parse(local) as Parameters<typeof z.fromJSONSchema>[0]);
}

const operationOf = (route: string): Operation => {
  return document.paths[pathOf(route)]![methodOf(route).toLowerCase()]!;
};

function responseSchema(route: string, status: number, type = 'application/json'): z.ZodType {
  const schema = operationOf(route).responses[status]?.content?.[type]?.schema;
  if (!schema) throw new Error(`the document defines no ${type} for ${route} ${status}`);
  return readSchema(schema);
}

function expectValid(route: string, { status, body }: AdminResponse): void {
  expect(responseSchema(route, status).safeParse(body).error).toBeUndefined();
}

/** Validates each NDJSON line or `record` event. */
function expectValidStream(route: string, { status, text }: AdminResponse, type: string): void {
  const schema = responseSchema(route, status, type);
  const isEvents = type === 'text/event-stream';
  const lines = isEvents ? text.match(/(?<=^event: record\ndata: ).*/gm) : text.match(/.+/g);
  expect(lines?.length).toBeGreaterThan(0);
  for (const line of lines ?? []) expect(schema.safeParse(JSON.parse(line)).error).toBeUndefined();
}

it('passes an independent OpenAPI 3.1 validator', async () => {
  expect(document.openapi).toMatch(/^3\.1\./);
  const { valid, errors } = await new Validator().validate(JSON.parse(JSON.stringify(document)));
  expect([valid, errors]).toEqual([true, undefined]);
});

it('gives every operation a unique ID, a summary, a known tag and response descriptions', () => {
  const operations = Object.keys(ROUTES).map(operationOf);
  expect(new Set(operations.map(({ operationId }) => operationId)).size).toBe(operations.length);
  const tags = document.tags.map(({ name }) => name);
  for (const { operationId, summary, tags: operationTags, responses } of operations) {
    expect([operationId, summary]).toEqual([
      expect.stringMatching(/^[a-z]\w+$/),
      expect.stringMatching(/\.$/),
    ]);
    expect(operationTags.length === 1 && operationTags.every((tag) => tags.includes(tag))).toBe(true);
    for (const [status, { description }] of Object.entries(responses))
      expect([operationId, status, description]).toEqual([
        operationId,
        expect.stringMatching(/^\d{3}$/),
        expect.stringMatching(/^(?!Default Response)[\s\S]*\.$/),
      ]);
  }
  expect(document.servers.map(({ url }) => url)).toEqual(['/']);
});

it('names every schema and has valid examples', () => {
  const { schemas } = document.components;
  expect(Object.keys(schemas)).toEqual(expect.arrayContaining(['Topic', 'TopicPage', 'NewTopic', 'Error']));
  expect(Object.keys(schemas).filter((name) => /Input\d*$|^def-/.test(name))).toEqual([]);
  const examples = Object.entries(schemas).flatMap(([name, schema]) =>
    (schema.examples ?? []).map((example) => ({ name, example, schema: readSchema(schema) })),
  );
  expect(examples.length).toBeGreaterThan(20);
  for (const { name, example, schema } of examples)
    expect([name, schema.safeParse(example).error]).toEqual([name, undefined]);
});

it('documents exactly the routes with contract cases, and those of the schema registry', () => {
  const documented = Object.entries(document.paths).flatMap(([path, operations]) =>
    Object.keys(operations).map((method) => `${method.toUpperCase()} ${path}`),
  );
  const registry = Object.keys({ ...SCHEMA_ROUTES, ...SUBJECT_ROUTES, ...SETTINGS_ROUTES }).map((route) =>
    route.replace(' ', ' /').replace(/:(\w+)/g, '{$1}'),
  );
  expect(documented.sort()).toEqual([...Object.keys(ROUTES), ...registry].sort());
});

it('detects responses that violate the document', () => {
  expect(responseSchema('GET /api/v1/info', 200).safeParse({ version: 1 }).success).toBe(false);
  const wrongCode = { error: { code: 'nope', message: '' } };
  expect(() => responseSchema('GET /api/v1/topics', 404)).toThrow('defines no');
  expect(responseSchema('GET /api/v1/topics', 400).safeParse(wrongCode).success).toBe(false);
});

for (const [route, { valid, invalid }] of Object.entries(ROUTES)) {
  describe(route, () => {
    const method = methodOf(route);
    const area = AREAS.find(({ routes }) => route in routes)!;
    const hub = () => (area.isSecured ? secured : admin);
    const calls: readonly ValidCall[] = valid.map((call) =>
      typeof call === 'string' ? { path: call } : call,
    );

    beforeEach(() => area.renew?.(hub()));

    it.each(calls)('$path', async ({ status = 200, type = 'application/json', ...call }) => {
      const response = await hub().call({ method, ...call });
      expect([response.status, response.status === status ? undefined : response.body]).toEqual([
        status,
        undefined,
      ]);
      if (status === 204) return expect(response.text).toBe('');
      expect(response.headers.get('content-type')?.split(';')[0]).toBe(type);
      if (type === 'application/json') expectValid(route, response);
      else if (type === 'application/x-tar') expect(response.text).toMatch(/^backup\.json/);
      else if (type === 'text/csv') expect(response.text).toMatch(/^\uFEFF?\w+(?:,\w+)+\r\n/);
      else if (type === 'text/plain') expect(response.text).toMatch(/^# HELP \w+ /);
      else if (type !== 'application/octet-stream') expectValidStream(route, response, type);
    });

    it.each(invalid)('$path → $rejected', async ({ rejected: [status, code, field], ...call }) => {
      const response = await hub().call({ method, ...call });
      expect([response.status, response.body]).toMatchObject([
        status,
        { error: field === undefined ? { code } : { code, field } },
      ]);
      expectValid(route, response);
      expect(operationOf(route).responses[status]?.description).toContain(`\`${code}\``);
    });

    it('rejects other methods with 405', async () => {
      const { path } = calls[0]!;
      const supported = Object.keys(document.paths[pathOf(route)]!).map((name) => name.toUpperCase());
      for (const other of METHODS.filter((name) => !supported.includes(name))) {
        const body = other === 'OPTIONS' ? {} : { body: '<x>', headers: { 'content-type': 'a/b' } };
        const response = await admin.call({ method: other, path, ...body });
        expect([other, response.status]).toEqual([other, 405]);
        const allowed = response.headers
          .get('allow')!
          .split(', ')
          .filter((name) => name !== 'HEAD');
        expect(allowed.sort()).toEqual(supported.sort());
      }
    });

    if (method === 'GET') {
      it('responds to HEAD without a body', async () => {
        const response = await hub().call({ method: 'HEAD', path: calls[0]!.path });
        expect([200, 405]).toContain(response.status);
        expect(response.text).toBe('');
      });
    } else {
      it('rejects cross-origin requests', async () => {
        const call = { method, ...calls[0]!, headers: { origin: 'http://localhost:9640' } };
        const response = await admin.call(call);
        expect([response.status, response.body]).toMatchObject([403, { error: { code: 'forbidden' } }]);
      });
    }
  });
}

it('returns a 404 error body for unknown paths', async () => {
  const unknownPaths = [
    '/assets/other.js',
    '/api',
    '/api/v1/topics/',
    '/api/v1/topics/a/b',
    '/health',
    '/api/v1/%00',
    '/%2e%2e/x',
  ];
  for (const path of unknownPaths) {
    const response = await admin.call(path);
    expect([path, response.status]).toEqual([path, 404]);
    expect(readSchema(document.components.schemas['Error']!).safeParse(response.body).error).toBeUndefined();
  }
  expect((await admin.call({ method: 'POST', path: '/nothing', body: 'x' })).status).toBe(404);
});
