// Contract cases: work queues.
import { type Area, invalidPaging, rejected } from './area.ts';

const PATH = '/api/v1/queues';
const DEAD_LETTERS = { settings: { 'errors.deadletterqueue.topic.name': 'dlq.contract' } };
const MEMBER = { memberId: 'm', rack: null, topics: [], clientId: 'c', host: '/127.0.0.1', owner: undefined };

export const queuesArea: Area = {
  async prepare({ hub }) {
    await hub.topics.ensure('dlq.contract');
    for (const memberEpoch of [0, -1])
      await hub.queues.ask('heartbeat', 'a/b:c ü', { ...MEMBER, memberEpoch });
  },
  // A queue member's session lasts 45 s: longer than a case may take, but not longer than the whole file.
  async renew({ hub }) {
    await hub.queues.ask('heartbeat', 'working', { ...MEMBER, memberEpoch: 0 });
  },
  routes: {
    [`GET ${PATH}`]: { valid: [PATH, `${PATH}?limit=1`], invalid: invalidPaging(PATH) },
    [`GET ${PATH}/{queue}`]: {
      valid: [`${PATH}/working`, `${PATH}/a%2Fb%3Ac%20%C3%BC`],
      invalid: [rejected(`${PATH}/none`, 404, 'not_found'), rejected(`${PATH}/hidden`, 403, 'forbidden')],
    },
    [`GET ${PATH}/{queue}/settings`]: {
      valid: [`${PATH}/none/settings`],
      invalid: [rejected(`${PATH}/hidden/settings`, 403, 'forbidden')],
    },
    [`PATCH ${PATH}/{queue}/settings`]: {
      valid: [{ path: `${PATH}/working/settings`, body: DEAD_LETTERS }],
      invalid: [
        {
          ...rejected(`${PATH}/working/settings`, 400, 'invalid_request'),
          body: { settings: { unknown: '1' } },
        },
        { ...rejected(`${PATH}/hidden/settings`, 403, 'forbidden'), body: DEAD_LETTERS },
      ],
    },
    [`GET ${PATH}/{queue}/given-up`]: {
      valid: [`${PATH}/working/given-up`, `${PATH}/working/given-up?limit=1`],
      invalid: [
        rejected(`${PATH}/none/given-up`, 404, 'not_found'),
        rejected(`${PATH}/hidden/given-up`, 403, 'forbidden'),
        rejected(`${PATH}/working/given-up?cursor=YQ`, 400, 'invalid_request', 'cursor'),
      ],
    },
    [`GET ${PATH}/{queue}/dead-letters`]: {
      valid: [`${PATH}/working/dead-letters`, `${PATH}/working/dead-letters?limit=1`],
      invalid: [
        rejected(`${PATH}/none/dead-letters`, 404, 'not_found'),
        rejected(`${PATH}/hidden/dead-letters`, 403, 'forbidden'),
        rejected(`${PATH}/working/dead-letters?cursor=YQ`, 400, 'invalid_request', 'cursor'),
      ],
    },
    [`DELETE ${PATH}/{queue}/given-up`]: {
      valid: [`${PATH}/working/given-up`],
      invalid: [
        rejected(`${PATH}/none/given-up`, 404, 'not_found'),
        rejected(`${PATH}/hidden/given-up`, 403, 'forbidden'),
      ],
    },
    [`POST ${PATH}/{queue}/given-up:dismiss`]: {
      valid: [{ path: `${PATH}/working/given-up:dismiss`, body: { lost: 1 } }],
      invalid: [
        { ...rejected(`${PATH}/none/given-up:dismiss`, 404, 'not_found'), body: {} },
        { ...rejected(`${PATH}/hidden/given-up:dismiss`, 403, 'forbidden'), body: {} },
      ],
    },
    [`POST ${PATH}/{queue}/given-up:redrive`]: {
      valid: [
        {
          path: `${PATH}/working/given-up:redrive`,
          body: { records: [{ topic: 'none', partition: 0, offset: 0 }] },
        },
      ],
      invalid: [
        { ...rejected(`${PATH}/none/given-up:redrive`, 404, 'not_found'), body: {} },
        { ...rejected(`${PATH}/hidden/given-up:redrive`, 403, 'forbidden'), body: {} },
      ],
    },
    [`POST ${PATH}/{queue}/dead-letters:redrive`]: {
      valid: [`${PATH}/working/dead-letters:redrive`, `${PATH}/working/dead-letters:redrive?limit=1`],
      invalid: [
        rejected(`${PATH}/none/dead-letters:redrive`, 404, 'not_found'),
        rejected(`${PATH}/hidden/dead-letters:redrive`, 403, 'forbidden'),
        rejected(`${PATH}/working/dead-letters:redrive?limit=0`, 400, 'invalid_request', 'limit'),
      ],
    },
    [`DELETE ${PATH}/{queue}`]: {
      valid: [{ path: `${PATH}/a%2Fb%3Ac%20%C3%BC`, status: 204 }],
      invalid: [
        rejected(`${PATH}/none`, 404, 'not_found'),
        rejected(`${PATH}/hidden`, 403, 'forbidden'),
        rejected(`${PATH}/working`, 409, 'group_not_empty'),
      ],
    },
  },
};
