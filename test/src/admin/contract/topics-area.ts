// Contract cases: topics, their partitions and offsets.
import { type Area, invalidPaging, rejected } from './area.ts';

const PATH = '/api/v1/topics';
const post = (body: unknown) => ({ path: PATH, body });
const patch = (topic: string, config: unknown) => ({ path: `${PATH}/${topic}`, body: { config } });
const extend = (topic: string, count: unknown) => ({ path: `${PATH}/${topic}/partitions`, body: { count } });
const deleteBefore = (
  topic: string,
  ...partitions: readonly (readonly [partition: number, offset: number])[]
) => ({
  path: `${PATH}/${topic}/records:delete-before`,
  body: { partitions: partitions.map(([partition, offset]) => ({ partition, offset })) },
});
const moveTo = (topic: string, body: object) => ({ path: `${PATH}/${topic}/volumes`, body });

export const TOPICS_TOML =
  '[[topic]]\nname = "declared"\npartitions = 1\nconfig = { "retention.ms" = "1d" }\n';

export const topicsArea: Area = {
  prepare: async ({ hub, append }) => {
    for (const name of ['a', 'empty', 'hidden', 'gone'])
      await hub.topics.create({ name, partitions: 2, replicationFactor: 1, config: {} });
    const config = { 'polylog.schema.validation': 'true' };
    await hub.topics.create({ name: 'validated', partitions: 1, replicationFactor: 1, config });
    await append('a', 0, [{ value: '1', timestampMs: 1_764_000_000_000 }, { value: '2' }]);
    await append('a', 0, [{ value: '3' }]);
  },
  routes: {
    'GET /api/v1/validation': {
      valid: ['/api/v1/validation', '/api/v1/validation?topic=validated&limit=1'],
      invalid: invalidPaging('/api/v1/validation'),
    },
    [`GET ${PATH}`]: {
      valid: [PATH, `${PATH}?limit=1000&search=A`, `${PATH}?limit=1`],
      invalid: invalidPaging(PATH),
    },
    [`POST ${PATH}`]: {
      valid: [
        { ...post({ topic: 'made' }), status: 201 },
        {
          ...post({
            topic: 'made-so',
            partitions: 3,
            config: { 'retention.ms': 1000, 'cleanup.policy': 'compact' },
          }),
          status: 201,
        },
      ],
      invalid: [
        { ...post({ topic: 'made' }), rejected: [409, 'exists', 'topic'] },
        { ...post({ topic: 'a b' }), rejected: [400, 'invalid_request', 'topic'] },
        { ...post({ topic: '__consumer_offsets' }), rejected: [409, 'exists', 'topic'] },
        { ...post({ topic: 'b', partitions: 0 }), rejected: [400, 'invalid_request', 'partitions'] },
        { ...post({ topic: 'b', partitions: 1e9 }), rejected: [409, 'limit_reached'] },
        { ...post({ topic: 'b', config: { 'no.such': '1' } }), rejected: [400, 'invalid_request', 'config'] },
        {
          ...post({ topic: 'b', config: { 'retention.ms': null } }),
          rejected: [400, 'invalid_request', 'config.retention.ms'],
        },
        { ...post({ topic: 'b', partition: 1 }), rejected: [400, 'invalid_request', 'partition'] },
        { ...post({ topic: 'hidden' }), rejected: [403, 'forbidden'] },
        { ...post({}), rejected: [400, 'invalid_request', 'topic'] },
        {
          ...post(`{"topic":"${'x'.repeat(70_000)}"}`),
          headers: { 'content-type': 'application/json' },
          rejected: [413, 'payload_too_large'],
        },
      ],
    },
    [`GET ${PATH}/{topic}`]: {
      valid: [`${PATH}/a`, `${PATH}/declared`, `${PATH}/__consumer_offsets`],
      invalid: [
        rejected(`${PATH}/none`, 404, 'not_found', 'topic'),
        rejected(`${PATH}/__proto__`, 404, 'not_found', 'topic'),
        rejected(`${PATH}/hidden`, 403, 'forbidden'),
        rejected(`${PATH}/%zz`, 400, 'invalid_request', 'path'),
      ],
    },
    [`PATCH ${PATH}/{topic}`]: {
      valid: [patch('a', { 'retention.ms': '5000' }), patch('a', { 'retention.ms': null }), patch('a', {})],
      invalid: [
        { ...patch('none', {}), rejected: [404, 'not_found', 'topic'] },
        { ...patch('hidden', {}), rejected: [403, 'forbidden'] },
        { ...patch('a', { 'no.such': '1' }), rejected: [400, 'invalid_request', 'config'] },
        { ...patch('a', { 'retention.ms': 'long' }), rejected: [400, 'invalid_request', 'config'] },
        { ...patch('a', ['retention.ms']), rejected: [400, 'invalid_request', 'config'] },
        { ...patch('declared', { 'retention.ms': '1' }), rejected: [409, 'declared'] },
        { ...patch('__consumer_offsets', {}), rejected: [403, 'internal_topic'] },
        {
          ...patch('a', { 'retention.ms': '1' }),
          headers: { 'if-match': '"another"' },
          rejected: [412, 'precondition_failed', 'If-Match'],
        },
      ],
    },
    [`DELETE ${PATH}/{topic}`]: {
      valid: [{ path: `${PATH}/gone`, status: 204 }],
      invalid: [
        rejected(`${PATH}/none`, 404, 'not_found', 'topic'),
        rejected(`${PATH}/hidden`, 403, 'forbidden'),
        rejected(`${PATH}/declared`, 409, 'declared'),
        rejected(`${PATH}/__consumer_offsets`, 403, 'internal_topic'),
      ],
    },
    [`POST ${PATH}/{topic}/partitions`]: {
      valid: [extend('made', 4)],
      invalid: [
        { ...extend('made', 1), rejected: [400, 'invalid_request', 'count'] },
        { ...extend('made', 0), rejected: [400, 'invalid_request', 'count'] },
        { ...extend('made', '4'), rejected: [400, 'invalid_request', 'count'] },
        { ...extend('none', 4), rejected: [404, 'not_found', 'topic'] },
        { ...extend('hidden', 4), rejected: [403, 'forbidden'] },
        { ...extend('declared', 4), rejected: [409, 'declared'] },
      ],
    },
    [`POST ${PATH}/{topic}/records:delete-before`]: {
      valid: [deleteBefore('a', [0, 1], [1, 0]), deleteBefore('a', [0, -1])],
      invalid: [
        { ...deleteBefore('a', [0, 99]), rejected: [400, 'invalid_request', 'partitions.0.offset'] },
        { ...deleteBefore('a', [0, -2]), rejected: [400, 'invalid_request', 'partitions.0.offset'] },
        {
          ...deleteBefore('a', [1, 0], [1, 0]),
          rejected: [400, 'invalid_request', 'partitions.1.partition'],
        },
        { ...deleteBefore('a', [7, 0]), rejected: [404, 'not_found', 'partition'] },
        { ...deleteBefore('a'), rejected: [400, 'invalid_request', 'partitions'] },
        { ...deleteBefore('none', [0, 0]), rejected: [404, 'not_found', 'topic'] },
        { ...deleteBefore('hidden', [0, 0]), rejected: [403, 'forbidden'] },
        { ...deleteBefore('__consumer_offsets', [0, 0]), rejected: [403, 'internal_topic'] },
      ],
    },
    [`GET ${PATH}/{topic}/offsets`]: {
      valid: [
        `${PATH}/a/offsets`,
        `${PATH}/a/offsets?at=earliest,latest,max-timestamp,-1h,2026-09-01T00:00:00Z,1764000000000`,
        `${PATH}/a/offsets?at=-1h&partition=1,0`,
        `${PATH}/empty/offsets?at=earliest,latest,max-timestamp,-1h`,
      ],
      invalid: [
        rejected(`${PATH}/none/offsets`, 404, 'not_found', 'topic'),
        rejected(`${PATH}/__proto__/offsets`, 404, 'not_found', 'topic'),
        rejected(`${PATH}/a/offsets?partition=9`, 404, 'not_found', 'partition'),
        rejected(`${PATH}/a/offsets?partition=x`, 400, 'invalid_request', 'partition'),
        rejected(`${PATH}/a/offsets?partition=-1`, 400, 'invalid_request', 'partition'),
        rejected(`${PATH}/a/offsets?at=yesterday`, 400, 'invalid_request', 'at'),
        rejected(`${PATH}/a/offsets?at=`, 400, 'invalid_request', 'at'),
        rejected(`${PATH}/a/offsets?at=17640000000`, 400, 'invalid_request', 'at'),
        rejected(`${PATH}/a/offsets?at=${'latest,'.repeat(16)}latest`, 400, 'invalid_request', 'at'),
        rejected(`${PATH}/hidden/offsets`, 403, 'forbidden'),
        rejected(`${PATH}/%zz/offsets`, 400, 'invalid_request', 'path'),
      ],
    },
    [`GET ${PATH}/{topic}/retention-preview`]: {
      valid: [`${PATH}/a/retention-preview`],
      invalid: [
        rejected(`${PATH}/none/retention-preview`, 404, 'not_found', 'topic'),
        rejected(`${PATH}/hidden/retention-preview`, 403, 'forbidden'),
      ],
    },
    [`GET ${PATH}/{topic}/volumes`]: {
      valid: [`${PATH}/a/volumes`],
      invalid: [
        rejected(`${PATH}/none/volumes`, 404, 'not_found', 'topic'),
        rejected(`${PATH}/hidden/volumes`, 403, 'forbidden'),
      ],
    },
    [`POST ${PATH}/{topic}/volumes`]: {
      valid: [moveTo('a', { volume: 'default' })],
      invalid: [
        { ...moveTo('a', { volume: 'cold' }), rejected: [400, 'invalid_request', 'volume'] },
        { ...moveTo('a', { volume: 'default', partitions: [7] }), rejected: [404, 'not_found', 'partition'] },
        { ...moveTo('none', { volume: 'default' }), rejected: [404, 'not_found', 'topic'] },
      ],
    },
    [`GET ${PATH}/{topic}/partitions/{partition}/segments`]: {
      valid: [`${PATH}/a/partitions/0/segments`, `${PATH}/empty/partitions/1/segments`],
      invalid: [
        ...invalidPaging(`${PATH}/a/partitions/0/segments`),
        rejected(`${PATH}/a/partitions/7/segments`, 404, 'not_found', 'partition'),
        rejected(`${PATH}/a/partitions/x/segments`, 400, 'invalid_request', 'partition'),
        rejected(`${PATH}/none/partitions/0/segments`, 404, 'not_found', 'topic'),
        rejected(`${PATH}/hidden/partitions/0/segments`, 403, 'forbidden'),
      ],
    },
    [`GET ${PATH}/{topic}/partitions/{partition}/position`]: {
      valid: [`${PATH}/read/partitions/0/position?offset=1`],
      invalid: [
        rejected(`${PATH}/a/partitions/0/position?offset=99`, 404, 'not_found', 'offset'),
        rejected(`${PATH}/empty/partitions/0/position?offset=0`, 404, 'not_found', 'offset'),
        rejected(`${PATH}/a/partitions/0/position`, 400, 'invalid_request', 'offset'),
        rejected(`${PATH}/a/partitions/0/position?offset=-1`, 400, 'invalid_request', 'offset'),
        rejected(`${PATH}/a/partitions/0/position?offset=9999999999999999`, 400, 'invalid_request', 'offset'),
        rejected(`${PATH}/a/partitions/7/position?offset=0`, 404, 'not_found', 'partition'),
        rejected(`${PATH}/none/partitions/0/position?offset=0`, 404, 'not_found', 'topic'),
        rejected(`${PATH}/hidden/partitions/0/position?offset=0`, 403, 'forbidden'),
      ],
    },
  },
};
