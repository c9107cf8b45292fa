// Contract cases: quotas.
import { type Area, invalidPaging, rejected } from './area.ts';

const QUOTAS = '/api/v1/quotas';
const PUMP = `${QUOTAS}?clientId=pump`;

export const quotasArea: Area = {
  routes: {
    'PATCH /api/v1/quotas': {
      valid: [{ path: PUMP, body: { producerByteRate: 1024, consumerByteRate: null } }],
      invalid: [
        { ...rejected(QUOTAS, 400, 'invalid_request'), body: { producerByteRate: 1 } },
        { ...rejected(PUMP, 400, 'invalid_request', 'producerByteRate'), body: { producerByteRate: 0 } },
        { ...rejected(PUMP, 400, 'invalid_request', 'body'), body: {} },
      ],
    },
    'GET /api/v1/quotas': { valid: [QUOTAS], invalid: invalidPaging(QUOTAS) },
    'DELETE /api/v1/quotas': {
      valid: [{ path: PUMP, status: 204 }],
      invalid: [rejected(`${QUOTAS}?clientId=unknown`, 404, 'not_found')],
    },
  },
};
