// Prints the heap that the rules of logins retain beside their estimates, for rule-memory.slow.test.ts. Needs --expose-gc.
import { Mappings } from '../../../../protocols/mapping/mappings.ts';
import { SessionIndex } from '../../../../protocols/mqtt/sessions/persistence/session-index.ts';
import { encodeSession } from '../../../../protocols/mqtt/sessions/state-records/session-records.ts';
import { SYSTEM_CLOCK } from '../../../../src/hub/clock.ts';
import { LOGIN_RULE_CACHE_BYTES_MAX } from '../../../../src/security/rules/login-rule-cache.ts';
import { encodeLoginRules } from '../../../../src/security/rules/login-rules.ts';
import { Policy } from '../../../../src/security/rules/policy.ts';
import { RuleSet } from '../../../../src/security/rules/rule-set.ts';

function heapBytes(): number {
  globalThis.gc!();
  globalThis.gc!();
  return process.memoryUsage().heapUsed;
}

/** Keeps measured objects alive. Otherwise one could be freed during the next measurement. */
const measured: object[] = [];

const SHAPES = {
  'two short rules': { rules: 2, nameOf: (id) => `plant/${id}/#` },
  '250 rules': { rules: 250, nameOf: (id) => `site${id}/line/${id}/temperature` },
  'deep filters': { rules: 30, nameOf: (id) => `${id}${'/a'.repeat(120)}` },
  'long names outside Latin-1': { rules: 30, nameOf: (id) => `${id}${'温'.repeat(900)}/x` },
};

function principalOf({ rules, nameOf }, login: number) {
  const list = Array.from({ length: rules }, (_, index) => ({
    effect: index % 2 === 0 ? 'deny' : 'allow',
    operations: ['read', 'write'],
    kind: 'mqtt',
    name: nameOf(`${login}-${index}`),
    prefixed: false,
    ...(index % 4 === 1 && { condition: { qos: [0, 1] } }),
  }));
  return { name: 'fleet', listener: 'mqtt', remoteAddress: '192.0.2.1', loginRules: encodeLoginRules(list) };
}

function cacheRatio(shape) {
  const ruleSet = new RuleSet([], []);
  measured.push(ruleSet);
  const before = heapBytes();
  for (let login = 0; ruleSet.logins.bytes < LOGIN_RULE_CACHE_BYTES_MAX / 2; login++) {
    const query = { principal: principalOf(shape, login), operation: 'read' };
    for (const effect of ['allow', 'deny']) ruleSet.byFilter(query, effect, 'x', () => true);
    ruleSet.overlappingDeny(query, 'x');
  }
  return (heapBytes() - before) / ruleSet.logins.bytes;
}

function measureSessions(name: string, count: number) {
  const policy = new Policy([], new Mappings(), () => undefined);
  const index = new SessionIndex(SYSTEM_CLOCK, () => false);
  measured.push(policy, index);
  const before = heapBytes();
  for (let login = 0; login < count; login++) {
    const owner = principalOf(SHAPES[name], login);
    const session = { sessionNumber: login, expirySeconds: 600, disconnectedAtMs: 1, will: undefined, owner };
    index.applySession(`device-${login}`, encodeSession(session), login);
  }
  const sessionBytes = heapBytes() - before;
  // A shared subscription does this for its offline members.
  for (const clientId of index.clientIds())
    policy.mqtt({ principal: index.get(clientId)!.owner!, operation: 'read' }, 't/a', 't');
  return {
    name,
    ratio: sessionBytes / index.bytes.total,
    decisionBytes: heapBytes() - before - sessionBytes,
    missingSessions: count - index.size,
    hasConditions: policy.hasConditions(principalOf(SHAPES[name], 0)),
  };
}

const caches = Object.entries(SHAPES).map(([name, shape]) => ({ name, ratio: cacheRatio(shape) }));
const sessions = [measureSessions('250 rules', 300), measureSessions('long names outside Latin-1', 200)];
process.stdout.write(JSON.stringify({ caches, sessions }));
