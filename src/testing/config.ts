// Builds the configuration of a test hub from a file or the generated fleet, and the test's own settings.
import { parse } from 'smol-toml';
import { DEFAULT_TEMPLATES } from '../../protocols/mapping/device-topics.ts';
import { fleetMqttSettings, fleetTables } from '../cli/init/fleet.ts';
import { RECEIPTS_SETTING } from '../cli/init/profiles.ts';
import { loadValues } from '../config/load.ts';
import { isTable, type RawTable } from '../config/sources.ts';
import { type PolylogConfig, PolylogConfigError } from '../polylog.ts';

const BIND = '127.0.0.1:0';

const DEFAULTS = {
  listener: ['kafka', 'mqtt', 'http'].map((protocol) => ({ name: protocol, protocol, bind: BIND })),
  // Timestamps and expiry follow a fake Date.
  storage: { clock_check: false },
  // A new group would otherwise wait for further members.
  kafka: { group_initial_rebalance_delay: '0s' },
};

const CUSTOMER_RULES = [
  { user: '*', allow: ['read'], mqtt: 'readings/{device}/#' },
  { user: '*', allow: ['read'], mqtt: 'status/{device}/#' },
  { user: '*', allow: ['write'], mqtt: 'commands/{device}/#' },
];

/** A test hub must not use the directories, addresses or other systems of the real hub. */
const OMITTED_KEYS: Readonly<Record<string, readonly string[]>> = {
  root: ['server', 'cluster', 'volume', 'backup', 'bridge', 'sink'],
  listener: ['tls', 'advertised', 'proxy_trusted'],
  security: ['http'],
  jwt: ['jwks_url', 'jwks_ca', 'jwks_file'],
};

/** The settings of `polylog init --fleet`, and logins with tokens. */
export function fleetValues(password: string, hasCustomers: boolean): RawTable {
  const generated = parse(
    `[mqtt]\n${RECEIPTS_SETTING}${fleetMqttSettings(DEFAULT_TEMPLATES)}\n${fleetTables('')}`,
  );
  const values = merge(generated, {
    listener: ['kafka', 'mqtt', 'mqtt-ws', 'http'].map((protocol) => ({
      name: protocol,
      protocol,
      bind: BIND,
      auth: ['plain', 'jwt', ...(protocol === 'http' ? [] : ['scram-sha-256', 'scram-sha-512'])],
      ...((protocol === 'http' || protocol === 'mqtt-ws') && { origins: ['*'] }),
    })),
    user: [{ name: 'admin', role: 'admin' }],
    security: { jwt: { issuer: 'polylog-test', audience: 'polylog', customer_claim: 'customer' } },
    access: hasCustomers ? CUSTOMER_RULES : [],
  });
  replacePasswords(values, password);
  return values;
}

/** @throws PolylogConfigError */
export async function fileValues(file: string, password: string): Promise<RawTable> {
  const options = { file, environment: process.env, settings: [], workingDirectory: process.cwd() };
  // The variables of omitted keys and of passwords need not be set.
  const result = await loadValues(options, (values) => {
    isolate(values);
    replacePasswords(values, password);
  });
  if (Array.isArray(result)) throw new PolylogConfigError(result);
  return result;
}

export function testConfig(base: RawTable, config: PolylogConfig): PolylogConfig {
  return merge(merge(DEFAULTS, base), config);
}

function isolate(values: RawTable): void {
  const omit = (table: unknown, kind: string): void => {
    if (isTable(table)) for (const key of OMITTED_KEYS[kind]!) delete table[key];
  };
  const { security } = values;
  omit(values, 'root');
  omit(security, 'security');
  if (isTable(security)) omit(security['jwt'], 'jwt');
  if (!Array.isArray(values['listener'])) return;
  const listeners = tablesOf(values, 'listener').filter(({ protocol }) => protocol !== 'peer');
  for (const listener of listeners) {
    omit(listener, 'listener');
    listener['bind'] = BIND;
    const { auth } = listener;
    if (Array.isArray(auth))
      listener['auth'] = [...new Set(auth.map((each) => (each === 'mtls' ? 'plain' : each)))];
  }
  values['listener'] = listeners;
}

function replacePasswords(values: RawTable, password: string): void {
  for (const user of tablesOf(values, 'user')) {
    delete user['password_hash'];
    user['password'] = password;
  }
}

function tablesOf(values: RawTable, key: string): RawTable[] {
  return [values[key]].flat().filter(isTable);
}

/** Merges tables, and appends to the lists of tables other than `listener`. Other values are replaced. */
function merge(base: RawTable, changes: RawTable, isRoot = true): RawTable {
  const merged = { ...base };
  for (const [key, value] of Object.entries(changes)) {
    const old = base[key];
    if (isTable(old) && isTable(value)) merged[key] = merge(old, value, false);
    else if (isRoot && key !== 'listener' && Array.isArray(old) && Array.isArray(value))
      merged[key] = [...old, ...value];
    else if (value !== undefined) merged[key] = value;
  }
  return merged;
}
