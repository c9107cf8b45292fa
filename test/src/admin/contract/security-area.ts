// Contract cases: logins, users, tokens and access rules.
import { PASSWORD } from '../secured-fixture.ts';
import { type Area, invalidPaging, rejected } from './area.ts';

const USERS = '/api/v1/users';
const LOGINS = '/api/v1/device-logins';
const RULES = '/api/v1/access/rules';
const RULE = { user: 'a/b', effect: 'allow', operations: ['read'], kind: 'mqtt', name: 'a/#' };
const TEST = { user: 'a/b', operation: 'read', kind: 'mqtt', name: 'a/1' };
/** `prepare` appends the IDs. */
const tokenDeletion = { path: `${USERS}/holder/tokens/`, status: 204 };
const ruleDeletion = { path: `${RULES}/`, status: 204 };

function deviceBatch(action: string, fields = {}) {
  const path = `${LOGINS}:${action}`;
  const device = { name: 'pump', ...fields };
  return {
    [`POST ${path}`]: {
      valid: [{ path, body: { devices: [device, { ...fields, name: '*' }] } }],
      invalid: [
        { ...rejected(path, 400, 'invalid_request', 'devices'), body: { devices: [device, device] } },
      ],
    },
  };
}

export const securityArea: Area = {
  isSecured: true,
  async prepare({ call }) {
    const post = async (path: string, body: object) => (await call({ method: 'POST', path, body })).body;
    await post(USERS, { name: 'holder' });
    tokenDeletion.path += ((await post(`${USERS}/holder/tokens`, {})) as { id: string }).id;
    const added = await post(RULES, { rules: [{ ...RULE, user: 'holder' }] });
    ruleDeletion.path += (added as { items: [{ id: string }] }).items[0].id;
  },
  routes: {
    'GET /api/v1/auth/session': { valid: ['/api/v1/auth/session'], invalid: [] },
    'POST /api/v1/auth/login': {
      valid: [{ path: '/api/v1/auth/login', body: { user: 'viewer', password: PASSWORD } }],
      invalid: [
        { ...rejected('/api/v1/auth/login', 401, 'unauthorized'), body: { token: 'wrong' } },
        { ...rejected('/api/v1/auth/login', 400, 'invalid_request'), body: { user: 'viewer' } },
      ],
    },
    'POST /api/v1/auth/logout': { valid: [{ path: '/api/v1/auth/logout', status: 204 }], invalid: [] },
    'GET /api/v1/users': { valid: [USERS], invalid: invalidPaging(USERS) },
    'POST /api/v1/users': {
      valid: [{ path: USERS, body: { name: 'a/b', role: 'viewer', password: PASSWORD }, status: 201 }],
      invalid: [
        { ...rejected(USERS, 409, 'exists'), body: { name: 'holder' } },
        { ...rejected(USERS, 400, 'invalid_request'), body: { name: 'ANONYMOUS' } },
        { ...rejected(USERS, 400, 'invalid_request', 'role'), body: { name: 'x', role: 'root' } },
      ],
    },
    'GET /api/v1/users/{name}': {
      valid: [`${USERS}/a%2Fb`],
      invalid: [rejected(`${USERS}/x`, 404, 'not_found')],
    },
    'PATCH /api/v1/users/{name}': {
      valid: [{ path: `${USERS}/a%2Fb`, body: { role: null } }],
      invalid: [{ ...rejected(`${USERS}/viewer`, 409, 'declared'), body: { role: 'admin' } }],
    },
    'DELETE /api/v1/users/{name}': {
      valid: [{ path: `${USERS}/a%2Fb`, status: 204 }, `${USERS}/outsider?external=true&rules=true`],
      invalid: [rejected(`${USERS}/a%2Fb`, 404, 'not_found')],
    },
    'GET /api/v1/users/{name}/deletion-preview': {
      valid: [`${USERS}/holder/deletion-preview`],
      invalid: [rejected(`${USERS}/nobody/deletion-preview`, 404, 'not_found', 'name')],
    },
    'GET /api/v1/users/{name}/tokens': { valid: [`${USERS}/holder/tokens`], invalid: [] },
    'POST /api/v1/users/{name}/tokens': {
      valid: [{ path: `${USERS}/holder/tokens`, body: { label: 'ci' }, status: 201 }],
      invalid: [{ ...rejected(`${USERS}/x/tokens`, 404, 'not_found'), body: {} }],
    },
    'DELETE /api/v1/users/{name}/tokens/{id}': {
      valid: [tokenDeletion],
      invalid: [rejected(`${USERS}/holder/tokens/x`, 404, 'not_found')],
    },
    ...deviceBatch('add'),
    ...deviceBatch('check', { password: null }),
    ...deviceBatch('mark'),
    ...deviceBatch('passwd'),
    'GET /api/v1/device-logins': {
      valid: [LOGINS, `${LOGINS}?state=changing`],
      invalid: invalidPaging(LOGINS),
    },
    'GET /api/v1/device-logins/settings': { valid: [`${LOGINS}/settings`], invalid: [] },
    ...deviceBatch('readmit', { password: null }),
    [`POST ${LOGINS}:assign`]: {
      valid: [{ path: `${LOGINS}:assign`, body: { devices: [{ name: 'pump' }], customer: 'acme' } }],
      invalid: [
        {
          ...rejected(`${LOGINS}:assign`, 400, 'invalid_request', 'customer'),
          body: { devices: [], customer: 'a/b' },
        },
      ],
    },
    [`POST ${LOGINS}:confirm-assignments`]: { valid: [`${LOGINS}:confirm-assignments`], invalid: [] },
    [`POST ${LOGINS}:erase`]: {
      valid: [{ path: `${LOGINS}:erase`, body: { devices: [{ name: 'pump' }], confirm: true } }],
      invalid: [{ ...rejected(`${LOGINS}:erase`, 404, 'not_found'), body: { devices: [{ name: 'typo' }] } }],
    },
    'GET /api/v1/device-erasures': {
      valid: ['/api/v1/device-erasures', '/api/v1/device-erasures?state=pending'],
      invalid: invalidPaging('/api/v1/device-erasures'),
    },
    ...deviceBatch('remove'),
    ...deviceBatch('unblock'),
    'GET /api/v1/access/rules': { valid: [RULES], invalid: invalidPaging(RULES) },
    'POST /api/v1/access/rules': {
      valid: [{ path: RULES, body: { rules: [RULE] }, status: 201 }],
      invalid: [{ ...rejected(RULES, 400, 'invalid_request'), body: { rules: [{ ...RULE, name: '#/a' }] } }],
    },
    'DELETE /api/v1/access/rules/{id}': {
      valid: [ruleDeletion],
      invalid: [rejected(`${RULES}/x`, 404, 'not_found')],
    },
    'POST /api/v1/access/test': {
      valid: [TEST, { ...TEST, user: 'x' }].map((body) => ({ path: '/api/v1/access/test', body })),
      invalid: [
        { ...rejected('/api/v1/access/test', 400, 'invalid_request', 'from'), body: { ...TEST, from: 'x' } },
      ],
    },
  },
};
