// Contract cases: the configuration and the loggers.
import type { Area } from './area.ts';
import { rejected } from './area.ts';

const toml = { 'content-type': 'application/toml' };
const VALID_TOML = '[[listener]]\nname = "k"\nprotocol = "kafka"\nbind = "127.0.0.1:0"\n';
const INVALID_TOML = '[mqtt]\nrecieve_maximum = 3\n';

export const configArea: Area = {
  routes: {
    'GET /api/v1/config': { valid: ['/api/v1/config'], invalid: [] },
    'POST /api/v1/config:check': {
      valid: [
        { path: '/api/v1/config:check', body: VALID_TOML, headers: toml },
        { path: '/api/v1/config:check', body: INVALID_TOML, headers: toml },
        { path: '/api/v1/config:check', body: 'not TOML', headers: toml },
      ],
      invalid: [
        {
          ...rejected('/api/v1/config:check', 415, 'unsupported_media_type'),
          body: '<x>',
          headers: { 'content-type': 'a/b' },
        },
        { ...rejected('/api/v1/config:check', 400, 'invalid_request'), body: { toml: VALID_TOML } },
      ],
    },
    'POST /api/v1/config:reload': { valid: [{ path: '/api/v1/config:reload' }], invalid: [] },
    'GET /api/v1/loggers': { valid: ['/api/v1/loggers'], invalid: [] },
    'GET /api/v1/loggers/{name}': {
      valid: ['/api/v1/loggers/root', '/api/v1/loggers/storage'],
      invalid: [rejected('/api/v1/loggers/nobody', 400, 'invalid_request', 'name')],
    },
    'PUT /api/v1/loggers/{name}': {
      valid: [
        { path: '/api/v1/loggers/mqtt', body: { level: 'error', forSeconds: 60 } },
        { path: '/api/v1/loggers/mqtt', body: { level: 'warn' } },
        { path: '/api/v1/loggers/mqtt', body: { level: null } },
      ],
      invalid: [
        { ...rejected('/api/v1/loggers/mqtt', 400, 'invalid_request', 'level'), body: { level: 'loud' } },
        { ...rejected('/api/v1/loggers/mqtt', 400, 'invalid_request', 'level'), body: {} },
        {
          ...rejected('/api/v1/loggers/mqtt', 400, 'invalid_request', 'forSeconds'),
          body: { level: 'warn', forSeconds: 0 },
        },
        {
          ...rejected('/api/v1/loggers/mqtt', 400, 'invalid_request', 'forever'),
          body: { level: 'warn', forever: true },
        },
        {
          ...rejected('/api/v1/loggers/mqtt', 415, 'unsupported_media_type'),
          body: VALID_TOML,
          headers: toml,
        },
        { ...rejected('/api/v1/loggers/nobody', 400, 'invalid_request', 'name'), body: { level: 'warn' } },
      ],
    },
  },
};
