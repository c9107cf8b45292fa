// Contract cases: delayed messages.
import { delayRecords } from '../../features/delayed/fixture.ts';
import { type Area, invalidPaging, rejected } from './area.ts';

const PATH = '/api/v1/delayed';
const reading = { path: '' };
const cancellation = { path: '' };

export const delayedArea: Area = {
  async prepare({ hub }) {
    await hub.topics.ensure('later');
    const [id, kept] = await delayRecords(hub, 'later', Date.now() + 86_400_000, ['a', 'b']);
    reading.path = `${PATH}/messages/${kept}`;
    cancellation.path = `${PATH}/messages/${id}`;
  },
  routes: {
    [`GET ${PATH}`]: { valid: [PATH], invalid: [rejected(`${PATH}?x=1`, 400, 'invalid_request', 'x')] },
    [`GET ${PATH}/messages`]: {
      valid: [`${PATH}/messages?limit=1`, `${PATH}/messages?topic=later&user=ANONYMOUS&search=LAT`],
      invalid: [
        ...invalidPaging(`${PATH}/messages`),
        rejected(`${PATH}/messages?cursor=YQ`, 400, 'invalid_request', 'cursor'),
      ],
    },
    [`GET ${PATH}/messages/{id}`]: {
      valid: [reading],
      invalid: [rejected(`${PATH}/messages/${'0'.repeat(32)}`, 404, 'not_found', 'id')],
    },
    [`DELETE ${PATH}/messages/{id}`]: {
      valid: [cancellation],
      invalid: [
        rejected(`${PATH}/messages/7`, 400, 'invalid_request', 'id'),
        rejected(`${PATH}/messages/${'0'.repeat(32)}`, 404, 'not_found', 'id'),
      ],
    },
  },
};
