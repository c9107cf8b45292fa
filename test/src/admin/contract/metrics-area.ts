// Contract cases: metrics.
import type { Area } from './area.ts';
import { rejected } from './area.ts';

export const metricsArea: Area = {
  routes: {
    'GET /metrics': { valid: [{ path: '/metrics', type: 'text/plain' }], invalid: [] },
    'GET /metrics/detailed': {
      valid: [{ path: '/metrics/detailed?topic=a', type: 'text/plain' }],
      invalid: [
        rejected('/metrics/detailed?topic=nothing', 404, 'not_found', 'topic'),
        rejected(
          `/metrics/detailed?topic=${Array.from({ length: 101 }, (_, number) => `t${number}`)}`,
          400,
          'invalid_request',
          'topic',
        ),
      ],
    },
  },
};
