// Contract cases: sinks.
import { expect } from 'vitest';
import { eventually } from '../../../helpers/wait.ts';
import { type Area, invalidPaging, rejected } from './area.ts';

const PATH = '/api/v1/sinks';

/** @param port of an endpoint that the test runs */
export const sinksToml = (port: number): string =>
  ['hook', 'retired']
    .map((name) => `[[sink]]\nname = "${name}"\ntopics = ["copied"]\nurl = "http://127.0.0.1:${port}/"\n`)
    .join('');

export const sinksArea: Area = {
  async prepare({ hub, broker }) {
    await hub.topics.ensure('copied');
    await eventually(() => expect(broker.sinks!.positions('retired')).toBeDefined());
    await broker.reconfigure({ ...broker.config, sinks: broker.config.sinks!.slice(0, 1) });
  },
  routes: {
    [`GET ${PATH}`]: { valid: [PATH, `${PATH}?search=HOOK`], invalid: invalidPaging(PATH) },
    [`DELETE ${PATH}/{sink}/cursors`]: {
      valid: [{ path: `${PATH}/retired/cursors`, status: 204 }],
      invalid: [
        rejected(`${PATH}/none/cursors`, 404, 'not_found', 'sink'),
        rejected(`${PATH}/hook/cursors`, 409, 'declared'),
      ],
    },
    [`GET ${PATH}/{sink}/given-up`]: {
      valid: [`${PATH}/hook/given-up`],
      invalid: [rejected(`${PATH}/none/given-up`, 404, 'not_found', 'sink')],
    },
    [`DELETE ${PATH}/{sink}/given-up`]: {
      valid: [`${PATH}/hook/given-up`],
      invalid: [rejected(`${PATH}/none/given-up`, 404, 'not_found', 'sink')],
    },
    [`POST ${PATH}/{sink}/given-up:redrive`]: {
      valid: [{ path: `${PATH}/hook/given-up:redrive`, body: { records: [] } }],
      invalid: [{ ...rejected(`${PATH}/none/given-up:redrive`, 404, 'not_found', 'sink'), body: {} }],
    },
    [`POST ${PATH}/{sink}/given-up:dismiss`]: {
      valid: [{ path: `${PATH}/hook/given-up:dismiss`, body: { lost: 1 } }],
      invalid: [{ ...rejected(`${PATH}/none/given-up:dismiss`, 404, 'not_found', 'sink'), body: {} }],
    },
    [`POST ${PATH}/{sink}:pause`]: {
      valid: [`${PATH}/hook:pause`],
      invalid: [rejected(`${PATH}/none:pause`, 404, 'not_found', 'sink')],
    },
    [`POST ${PATH}/{sink}:resume`]: {
      valid: [`${PATH}/hook:resume`],
      invalid: [rejected(`${PATH}/none:resume`, 404, 'not_found', 'sink')],
    },
    [`POST ${PATH}/{sink}:flush`]: {
      valid: [`${PATH}/hook:flush`, `${PATH}/hook:flush?wait=again`],
      invalid: [rejected(`${PATH}/none:flush`, 404, 'not_found', 'sink')],
    },
    [`POST ${PATH}/{sink}:redrive`]: {
      valid: [`${PATH}/hook:redrive`, `${PATH}/hook:redrive?limit=1`],
      invalid: [rejected(`${PATH}/none:redrive`, 404, 'not_found', 'sink')],
    },
    [`POST ${PATH}/{sink}:test`]: {
      valid: [`${PATH}/hook:test`],
      invalid: [rejected(`${PATH}/none:test`, 404, 'not_found', 'sink')],
    },
    [`POST ${PATH}/{sink}:release`]: {
      valid: [
        { path: `${PATH}/hook:release`, body: {} },
        { path: `${PATH}/hook:release`, body: { topics: ['copied'], dryRun: true } },
      ],
      invalid: [
        { ...rejected(`${PATH}/none:release`, 404, 'not_found', 'sink'), body: {} },
        { ...rejected(`${PATH}/hook:release`, 403, 'forbidden'), body: { topics: ['hidden'] } },
      ],
    },
    [`POST ${PATH}/{sink}:reset`]: {
      valid: [
        { path: `${PATH}/hook:reset`, body: { to: 'earliest', dryRun: true } },
        { path: `${PATH}/hook:reset`, body: { to: 'time:-1h', topics: ['copied'] } },
      ],
      invalid: [
        { ...rejected(`${PATH}/none:reset`, 404, 'not_found', 'sink'), body: { to: 'latest' } },
        { ...rejected(`${PATH}/hook:reset`, 400, 'invalid_request', 'to'), body: { to: '7' } },
        {
          ...rejected(`${PATH}/hook:reset`, 404, 'not_found', 'topics'),
          body: { to: 'latest', topics: ['other'] },
        },
        { ...rejected(`${PATH}/hook:reset`, 403, 'forbidden'), body: { to: 'latest', topics: ['hidden'] } },
      ],
    },
  },
};
