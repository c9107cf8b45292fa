// Contract cases: consumer groups and their offsets.
import { type Area, invalidPaging, rejected } from './area.ts';

const PATH = '/api/v1/groups';
const reset = (group: string, body: unknown) => ({ path: `${PATH}/${group}/offsets:reset`, body });

export const groupsArea: Area = {
  prepare: async (admin) => {
    await admin.hub.topics.create({ name: 'read', partitions: 2, replicationFactor: 1, config: {} });
    await admin.append('read', 0, [{ value: 'a' }, { value: 'b' }]);
    for (const group of ['g', 'g/h ü', 'to-delete', 'busy']) await admin.commit(group, 'read', 0, 1);
    await admin.join('busy', 'read');
  },
  routes: {
    [`GET ${PATH}`]: { valid: [PATH, `${PATH}?limit=1`, `${PATH}?search=G`], invalid: invalidPaging(PATH) },
    [`GET ${PATH}/{group}`]: {
      valid: [`${PATH}/g`, `${PATH}/busy`, `${PATH}/g%2Fh%20%C3%BC`],
      invalid: [
        rejected(`${PATH}/none`, 404, 'not_found', 'group'),
        rejected(`${PATH}/hidden`, 403, 'forbidden'),
      ],
    },
    [`GET ${PATH}/{group}/offsets`]: {
      valid: [`${PATH}/g/offsets`, `${PATH}/g%2Fh%20%C3%BC/offsets`, `${PATH}/busy/offsets`],
      invalid: [
        rejected(`${PATH}/none/offsets`, 404, 'not_found', 'group'),
        rejected(`${PATH}/hidden/offsets`, 403, 'forbidden'),
        rejected(`${PATH}/${'x'.repeat(32_767)}/offsets`, 404, 'not_found', 'group'),
      ],
    },
    [`POST ${PATH}/{group}/offsets:reset`]: {
      valid: [
        reset('g', { to: 'earliest', dryRun: true }),
        reset('g', { to: 'latest' }),
        reset('made-by-reset', { to: 'latest', topics: ['read'] }),
        reset('g', { to: 'shift:-1', topics: ['read'] }),
        reset('g', { to: 'time:-1h', partitions: [{ topic: 'read', partition: 1 }] }),
        reset('g%2Fh%20%C3%BC', { to: 'offset:9007199254740991', partition: 0 }),
      ],
      invalid: [
        { ...reset('none', { to: 'earliest' }), rejected: [404, 'not_found', 'group'] },
        { ...reset('hidden', { to: 'earliest' }), rejected: [403, 'forbidden'] },
        {
          ...reset('x'.repeat(32_768), { to: 'latest', topics: ['read'] }),
          rejected: [400, 'invalid_request', 'group'],
        },
        { ...reset('busy', { to: 'earliest' }), rejected: [409, 'group_not_empty', 'group'] },
        { ...reset('g', { to: 'yesterday' }), rejected: [400, 'invalid_request', 'to'] },
        { ...reset('g', { to: 'time:17640000000' }), rejected: [400, 'invalid_request', 'to'] },
        { ...reset('g', { to: 'offset:-1' }), rejected: [400, 'invalid_request', 'to'] },
        { ...reset('g', { to: 'latest', topics: ['none'] }), rejected: [404, 'not_found', 'topic'] },
        { ...reset('g', { to: 'latest', topics: ['hidden'] }), rejected: [403, 'forbidden'] },
        {
          ...reset('g', { to: 'latest', partitions: [{ topic: 'read', partition: 7 }] }),
          rejected: [404, 'not_found', 'partition'],
        },
        { ...reset('g', {}), rejected: [400, 'invalid_request', 'to'] },
        { ...reset('g', { to: 'latest', topic: 'read' }), rejected: [400, 'invalid_request', 'topic'] },
        { ...reset('g', undefined), rejected: [400, 'invalid_request', 'body'] },
        {
          ...reset('g', '{'),
          headers: { 'content-type': 'application/json' },
          rejected: [400, 'invalid_request', 'body'],
        },
        {
          ...reset('g', 'to=latest'),
          headers: { 'content-type': 'application/x-www-form-urlencoded' },
          rejected: [415, 'unsupported_media_type'],
        },
      ],
    },
    [`DELETE ${PATH}/{group}/offsets/{topic}`]: {
      valid: [{ path: `${PATH}/g/offsets/read`, status: 204 }],
      invalid: [
        rejected(`${PATH}/none/offsets/read`, 404, 'not_found', 'group'),
        rejected(`${PATH}/to-delete/offsets/none`, 404, 'not_found', 'topic'),
        rejected(`${PATH}/hidden/offsets/read`, 403, 'forbidden'),
        rejected(`${PATH}/busy/offsets/read`, 409, 'group_subscribed', 'group'),
      ],
    },
    [`DELETE ${PATH}/{group}`]: {
      valid: [{ path: `${PATH}/to-delete`, status: 204 }],
      invalid: [
        rejected(`${PATH}/none`, 404, 'not_found', 'group'),
        rejected(`${PATH}/hidden`, 403, 'forbidden'),
        rejected(`${PATH}/busy`, 409, 'group_not_empty', 'group'),
      ],
    },
  },
};
