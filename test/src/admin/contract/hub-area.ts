// Contract cases: health, node information and the OpenAPI document.
import type { Area } from './area.ts';

export const hubArea: Area = {
  routes: {
    'GET /health/live': { valid: ['/health/live'], invalid: [] },
    'GET /health/ready': { valid: ['/health/ready'], invalid: [] },
    'GET /api/v1/cluster': { valid: ['/api/v1/cluster'], invalid: [] },
    'GET /api/v1/cluster/partitions': {
      valid: ['/api/v1/cluster/partitions', '/api/v1/cluster/partitions?unhealthy=true'],
      invalid: [],
    },
    'GET /api/v1/info': { valid: ['/api/v1/info'], invalid: [] },
    'GET /api/v1/listeners': { valid: ['/api/v1/listeners'], invalid: [] },
    'GET /api/v1/openapi.json': { valid: ['/api/v1/openapi.json'], invalid: [] },
  },
};
