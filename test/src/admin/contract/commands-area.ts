// Contract cases: commands to devices.
import { mqttJsOn } from '../../../helpers/mqtt-clients.ts';
import { type Area, type InvalidCall, rejected } from './area.ts';

const PATH = '/api/v1/commands';
const post = (fields: object) => ({ path: PATH, body: { to: 'pump', payload: 'stop', ...fields } });
const refused = (fields: object, ...expected: InvalidCall['rejected']) => ({
  ...post(fields),
  rejected: expected,
});

export const commandsArea: Area = {
  async prepare(admin) {
    const port = admin.broker.listeners().find(({ name }) => name === 'mqtt')!.port;
    const pump = await mqttJsOn(port, 4, { clientId: 'pump', clean: false });
    await pump.subscribeAsync('commands/pump/#', { qos: 1 });
    await pump.endAsync();
    await admin.call({ method: 'POST', ...post({ id: 'a/b ü%' }) });
  },
  routes: {
    [`POST ${PATH}`]: {
      valid: [
        post({}),
        post({ id: 'x', subtopic: 'a/b', payloadEncoding: 'base64', expirySeconds: 5, waitMs: 1 }),
      ],
      invalid: [
        ...['', 'pump/x', '+', '#'].map((to) => refused({ to }, 400, 'invalid_request', 'to')),
        ...['', '..', 'a\0', '\ud800', 'ü'.repeat(129)].map((id) =>
          refused({ id }, 400, 'invalid_request', 'id'),
        ),
        refused({ subtopic: 'a\0' }, 400, 'invalid_request'),
        refused({ subtopic: 'a/#' }, 400, 'invalid_request', 'subtopic'),
        refused({ payload: '*', payloadEncoding: 'base64' }, 400, 'invalid_request', 'payload'),
        refused({ expirySeconds: 0 }, 400, 'invalid_request', 'expirySeconds'),
        refused({ waitMs: 300_001 }, 400, 'invalid_request', 'waitMs'),
        refused({ to: 'nobody' }, 404, 'not_found', 'to'),
        refused({ to: '@all' }, 404, 'not_found', 'to'),
        refused({ id: 'a/b ü%', payload: 'start' }, 409, 'conflict', 'id'),
      ],
    },
    'GET /api/v1/command-recipients': {
      valid: ['/api/v1/command-recipients?to=pump&subtopic=a'],
      invalid: [
        rejected('/api/v1/command-recipients?to=@all', 404, 'not_found', 'to'),
        rejected('/api/v1/command-recipients?to=%23', 400, 'invalid_request', 'to'),
      ],
    },
    'GET /api/v1/group-commands': { valid: ['/api/v1/group-commands'], invalid: [] },
    [`GET ${PATH}/{id}`]: {
      valid: [`${PATH}/${encodeURIComponent('a/b ü%')}?to=pump&waitMs=1&missingMax=0`],
      invalid: [
        rejected(`${PATH}/none`, 404, 'not_found', 'id'),
        rejected(`${PATH}/x?to=%23`, 400, 'invalid_request', 'to'),
        rejected(`${PATH}/x?mqttTopic=%23`, 400, 'invalid_request', 'mqttTopic'),
        rejected(`${PATH}/x?waitMs=1s`, 400, 'invalid_request', 'waitMs'),
      ],
    },
  },
};
