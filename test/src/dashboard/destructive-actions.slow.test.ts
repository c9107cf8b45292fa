// Lists every destructive action. Only a confirmed question hands out `commit`, so a request that is sent with it has
// been through the shared confirmation.
import { globSync, readFileSync } from 'node:fs';
import { afterAll, beforeAll, expect, it } from 'vitest';
import { type AdminFixture, openAdmin } from '../admin/admin-fixture.ts';

/** Each operation with the field that carries what was confirmed. With null, its address or body names all that it affects. */
const DESTRUCTIVE: Record<string, string | null> = {
  abortTransaction: 'startedAtMs',
  acceptClock: 'confirmed',
  addAccessRules: null,
  addDevices: 'leftovers',
  addPartitions: 'count',
  alterTopic: null,
  alterUser: null,
  appendRecords: null,
  assignDevices: 'confirmed',
  cancelDelayedMessage: null,
  cancelMqttDeviceMessages: 'confirmed',
  clearRetainedMessages: 'confirmed',
  deleteAccessRule: null,
  deleteGroup: 'confirmed',
  deleteQueue: 'confirmed',
  deleteToken: null,
  deleteTopic: 'confirmed',
  deleteUser: 'confirmed',
  disconnectMqttClient: null,
  dismissMqttBridgeLosses: 'confirmed',
  dismissQueueRecords: 'records',
  dismissSinkRecords: 'records',
  endMqttSession: 'confirmed',
  eraseDevices: 'confirmed',
  flushSink: null,
  pauseSink: null,
  publishMqttMessage: null,
  redriveQueue: null,
  redriveQueueRecords: 'records',
  redriveSinkRecords: 'records',
  releaseSink: 'partitions',
  removeDevices: 'confirmed',
  resetGroupOffsets: 'partitions',
  resetMqttBridge: 'partitions',
  resetSink: 'partitions',
  resumeSink: null,
  sendCommand: 'confirmed',
};

/** The files that pass `send` in place of `commit`, with the case that needs no question. */
const SOMETIMES_UNASKED = {
  'devices/add-device.tsx': 'nothing is deleted',
  'devices/send-command.tsx': 'a command with a payload, to one device',
  'publish/deliver.tsx': 'a message with a payload, to an existing topic and no group',
  'security/rules.tsx': 'a rule that allows',
  'topics/topic-config.tsx': 'a setting that puts no record at risk',
};

const names = (text: string) => text.split(/\s+/);
const HARMLESS = names('createTopic createUser createToken');
const READ_ONLY = names('logIn logOut resolveMapping testAccess testSink');
/** To offer one of these in the dashboard, move it to one of the lists above. */
const NOT_IN_DASHBOARD = names(`alterQueueSettings changeDevicePasswords checkConfig checkDevicePasswords
  confirmDeviceAssignments createBackup createRestorePoint deleteGroupOffsets deleteQuota deleteRecordsBefore deleteSink
  dismissQueueGivenUp dismissSinkGivenUp drainNode electPreferredLeaders markDevices movePartitions moveToVolume
  readmitDevices rebalancePartitions recoverPartition redriveSink reloadConfig removeNode setLogger setQuota
  unblockDevices undrainNode upgradeCluster`);

const ROOT = new URL('../../../src/dashboard/', import.meta.url);
const SOURCES = globSync('**/*.{ts,tsx}', { cwd: ROOT })
  .filter((file) => file !== 'api/changes.ts')
  .map((file) => ({ file, text: readFileSync(new URL(file, ROOT), 'utf8') }));

/** A call of the three functions, up to its address. That must be written out, in order to be checked. */
const CALL =
  /(?<!function |\.)\b(commit|send|query)(?:<[^(]*>)?\((?:\s*'(\w+)',\s*(?:withQuery\(\s*)?(?:path)?(['`])(.+?)\3)?/g;

const CALLS = SOURCES.flatMap(({ file, text }) =>
  [...text.matchAll(CALL)].map((match) => ({
    file,
    text,
    via: match[1],
    method: match[2],
    address: match[4],
    isDryRun: /^[^;]*(dryRun: true|confirm: false)/.test(text.slice(match.index)),
  })),
);

let admin: AdminFixture;
let operations: { id: string; method: string; path: string; fields: string[] }[];

beforeAll(async () => {
  admin = await openAdmin();
  const { paths, components } = JSON.parse((await admin.call('/api/v1/openapi.json')).text);
  operations = Object.entries(paths).flatMap(([path, item]) =>
    Object.entries(item).flatMap(([method, { operationId: id, parameters = [], requestBody }]) => {
      if (method === 'get' || !path.startsWith('/api/v1/')) return [];
      const body = requestBody?.content['application/json']?.schema;
      const { properties = {} } = components.schemas[body?.$ref?.split('/').at(-1)] ?? body ?? {};
      const fields = [...parameters.map(({ name }) => name), ...Object.keys(properties)];
      return { id, method: method.toUpperCase(), path: path.slice('/api/v1/'.length), fields };
    }),
  );
});
afterAll(() => admin.close());

function operationsOf({ method, address = '' }) {
  // A value at the start is the address of a resource, and any other is one segment.
  const parts = address.split(/\$\{.*?\}/).map((part) => RegExp.escape(part));
  const pattern = new RegExp(
    `^${parts[0] || '.*'}${parts
      .slice(1)
      .map((part) => `[^/:]+${part}`)
      .join('')}$`,
  );
  return operations.filter((operation) => operation.method === method && pattern.test(operation.path));
}

it('classifies every operation that is not a GET', () => {
  const listed = [...Object.keys(DESTRUCTIVE), ...HARMLESS, ...READ_ONLY, ...NOT_IN_DASHBOARD];
  expect(listed.sort()).toEqual(operations.map(({ id }) => id).sort());
});

it('sends each destructive request through the shared confirmation', () => {
  const allowed = { commit: Object.keys(DESTRUCTIVE), send: HARMLESS, query: READ_ONLY };
  // The schema registry has its own routes, of which only these two are used.
  const isOfRegistry = ({ via, method, address }) =>
    /^(send POST \/subjects\/.*\/versions|commit DELETE \/subjects\/.*\/versions\/.*)$/.test(
      `${via} ${method} ${address}`,
    );
  const faults = CALLS.filter((call) => !isOfRegistry(call)).flatMap((call) => {
    const ids = operationsOf(call).map(({ id }) => id);
    const isAllowed =
      (call.via === 'query' && call.isDryRun) || ids.every((id) => allowed[call.via].includes(id));
    return ids.length > 0 && isAllowed ? [] : `${call.file}: ${call.via} ${call.method} ${call.address}`;
  });
  expect(faults).toEqual([]);
});

it('has no other way to send a change', () => {
  const filesWith = (pattern: RegExp) =>
    SOURCES.filter(({ text }) => pattern.test(text))
      .map(({ file }) => file)
      .sort();
  expect(filesWith(/\bcreateCommit\b/)).toEqual(['ui/form.tsx']);
  expect(filesWith(/\bstanding=/)).toEqual(['ui/confirm.tsx']);
  expect(filesWith(/\b(fetch|request)\([^;]*\bmethod\b/)).toEqual(['api/client.ts']);
  expect(filesWith(/[(,] ?send[,)]/)).toEqual(Object.keys(SOMETIMES_UNASKED));
});

it.for(Object.entries(DESTRUCTIVE).filter(([, field]) => field !== null))('%s carries %s', ([id, field]) => {
  expect(operations.find((operation) => operation.id === id).fields).toContain(field);
  const calls = CALLS.filter(
    (call) => call.via === 'commit' && operationsOf(call).some((each) => each.id === id),
  );
  expect(calls.filter(({ text }) => !text.includes(field)).map(({ file }) => file)).toEqual([]);
});
