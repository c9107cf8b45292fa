// Mistakes in starting and configuring the built command.
import { generateKeyPairSync } from 'node:crypto';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it, onTestFinished } from 'vitest';
import { createCertificates } from '../helpers/certificates.ts';
import { Child } from '../helpers/child.ts';
import { hubConfigText, OWN_CHECKOUT, OWN_PROGRAM, temporaryDirectory } from '../helpers/hub-process.ts';
import { connect, publish, subscribe } from '../helpers/mqtt-operations.ts';
import { startMockService } from '../src/security/http-logins/mock-service.ts';

const FREE_PORTS = ['kafka', 'mqtt', 'mqtt-ws', 'admin']
  .map((name) => `--set listener.${name}.bind=127.0.0.1:0`)
  .join(' ');
const LONG = { timeout: 90_000 };

function site() {
  const { path, remove } = temporaryDirectory();
  onTestFinished(remove);
  const polylog = (command, options = {}) => {
    const child = new Child(process.execPath, [OWN_PROGRAM, ...command.split(' ')], {
      workingDirectory: path,
      timeoutMs: LONG.timeout,
      ...options,
    });
    onTestFinished(() => kill(child));
    return child;
  };
  const output = async (command, options?) => {
    const child = polylog(command, options);
    await child.finished;
    return child.output;
  };
  const write = (toml, protocols?) =>
    writeFileSync(join(path, 'prod.toml'), hubConfigText('data', toml, protocols));
  const start = async (toml, protocols?) => {
    write(toml, protocols);
    const child = polylog('start --config prod.toml');
    const [line] = await child.waitFor(/^\{.*"event":"ready".*\}$/m, LONG.timeout);
    const ports = Object.fromEntries(JSON.parse(line).listeners.map(({ name, port }) => [name, port]));
    const url = `http://127.0.0.1:${ports.http}`;
    const problems = async () =>
      (await (await fetch(`${url}/api/v1/problems`)).json()).items
        .filter(({ severity }) => severity === 'error')
        .map(({ kind }) => kind);
    return { child, ports, url, problems };
  };
  return { path, polylog, output, write, start };
}

async function kill(child) {
  child.kill('SIGKILL');
  await child.finished;
}

const listener = (protocol, settings) =>
  `[[listener]]\nname = "${protocol}"\nprotocol = "${protocol}"\nbind = "127.0.0.1:0"\n${settings}\n`;

it('does not fall back to the packaged file for the data of another file', LONG, async () => {
  const { path, polylog, output, start } = site();
  await kill((await start('[topics.config]\n"retention.ms" = "365d"')).child);
  const refusal = /^polylog: cannot start: .* was last used with \S+prod\.toml/m;
  expect(await output(`start ${FREE_PORTS}`)).toMatch(refusal);
  const { scripts } = JSON.parse(readFileSync(join(OWN_CHECKOUT, 'package.json'), 'utf8'));
  const environment = { npm_lifecycle_event: 'start', POLYLOG__SERVER__DATA_DIR: join(path, 'data') };
  expect(
    await output(`${scripts.start.split('main.cjs ')[1]} ${FREE_PORTS}`, {
      workingDirectory: OWN_CHECKOUT,
      environment,
    }),
  ).toMatch(refusal);
  const named = polylog(`start ${FREE_PORTS}`, {
    environment: { POLYLOG_CONFIG: join(OWN_CHECKOUT, 'config/polylog.toml') },
  });
  await named.waitFor(/is ready after/, LONG.timeout);
  await named.waitFor(/retention-shortened.*topics\.config\.retention\.ms/);
});

it('reports a refused reload and an unusable key until each is fixed', LONG, async () => {
  const { path, output, write, start } = site();
  const certificates = await createCertificates(path);
  const toml = listener('mqtt', certificates.toml);
  const { child, url, problems } = await start(toml, ['http']);
  write(`${toml}[topix]`, ['http']);
  child.kill('SIGHUP');
  await child.waitFor(/config-refused/);
  expect(await problems()).toEqual(['reload-refused']);
  write(`${toml}[topics.config]\n"retention.ms" = "1d"`, ['http']);
  expect(await output(`reload --force --admin ${url}`)).toContain('retention.ms');
  await child.waitFor(/retention-shortened/);
  expect(await problems()).toEqual([]);
  writeFileSync(certificates.server.files.key, '');
  await child.waitFor(/tls-certificate-refused/, LONG.timeout);
  expect(await problems()).toEqual(['certificate-refused']);
  await certificates.renew();
  await output(`reload --admin ${url}`);
  expect(await problems()).toEqual([]);
});

it('reports JWT keys that cannot be loaded until they are fixed', LONG, async () => {
  const { path, output, start } = site();
  const keys = JSON.stringify({ keys: [generateKeyPairSync('ed25519').publicKey.export({ format: 'jwk' })] });
  writeFileSync(join(path, 'jwks.json'), keys);
  const { child, url } = await start(
    `${listener('http', 'auth = ["plain", "jwt"]')}
[security.jwt]
issuer = "idp"
audience = "hub"
jwks_file = "jwks.json"
[[user]]
name = "ann"
password = "ann-password"
role = "admin"
`,
    [],
  );
  const environment = { POLYLOG_ADMIN: url, POLYLOG_USER: 'ann', POLYLOG_PASSWORD: 'ann-password' };
  const problems = async (authorization = `Basic ${btoa('ann:ann-password')}`) =>
    (await fetch(`${url}/api/v1/problems`, { headers: { authorization } })).text();
  writeFileSync(join(path, 'jwks.json'), '');
  // An unknown key makes the hub read the file again.
  await problems(`Bearer ${Buffer.from('{"alg":"EdDSA","kid":"next"}').toString('base64url')}.e30.AAAA`);
  await child.waitFor(/jwks-refresh-failed/);
  expect(await problems()).toContain('jwks-failing');
  writeFileSync(join(path, 'jwks.json'), keys);
  await output('reload', { environment });
  expect(JSON.parse(await problems()).items.map(({ kind }) => kind)).not.toContain('jwks-failing');
});

it('names the key that a special MQTT prefix needs', LONG, async () => {
  const { child, ports } = await site().start(
    '[mqtt]\ndelayed_publish = false\nqueues = false\nlast_values = false\n',
    ['mqtt'],
  );
  const client = await connect(ports.mqtt, {});
  await publish(client, '$delayed/5/a');
  await subscribe(client, '$queue/g/a', '$last/a');
  for (const key of ['delayed_publish', 'queues', 'last_values'])
    await child.waitFor(new RegExp(`"mqtt.${key}".*mqtt-prefix-disabled`));
});

it('warns of a missing backup directory', LONG, async () => {
  const { path, output, write } = site();
  write(`[backup]\nurl = "file://${path}/points"`);
  expect(await output('check --config prod.toml')).toMatch(/backup\.url: warning: \S+points does not exist/);
  mkdirSync(join(path, 'points'));
  expect(await output('check --config prod.toml')).not.toContain('backup.url');
});

it('asks the login service about a token without a password, but not about a local user', LONG, async () => {
  const service = await startMockService();
  onTestFinished(() => service.close());
  for (const name of ['token-1', 'local'])
    service.replies.set(name, (response) => response.end('{"result":"allow"}'));
  service.replies.set('token-2', (response) => response.end('{"result":"deny"}'));
  const toml = `[security.http]\nurl = "${service.url}"\nallow_empty_password = true\n[[user]]\nname = "local"`;
  const { ports } = await site().start(listener('mqtt', 'auth = ["plain"]') + toml, []);
  for (const [username, reasonCode] of [
    ['token-1', 0],
    ['local', 0x86],
    ['token-2', 0x86],
  ])
    expect((await connect(ports.mqtt, { username })).connack.reasonCode).toBe(reasonCode);
});

it(
  'consumes a filter although an inbound rule selects a topic that the user may not read',
  LONG,
  async () => {
    const { output, start } = site();
    const listeners = ['mqtt', 'http'].map((protocol) => listener(protocol, 'auth = ["plain"]')).join('');
    const { ports, url } = await start(
      `${listeners}
[[mapping]]
match = "plant/audit/#"
topic = "audit"
direction = "in"
[[user]]
name = "ann"
password = "ann-password"
role = "viewer"
[[access]]
user = "ann"
allow = ["write"]
mqtt = "plant/#"
[[access]]
user = "ann"
deny = ["read"]
topic = "audit"
`,
      [],
    );
    const client = await connect(ports.mqtt, { username: 'ann', password: Buffer.from('ann-password') });
    for (const topic of ['plant/audit/1', 'plant/temp']) expect(await publish(client, topic)).toBe(0);
    const environment = { POLYLOG_ADMIN: url, POLYLOG_USER: 'ann', POLYLOG_PASSWORD: 'ann-password' };
    const text = await output('consume plant/#', { environment });
    expect(text).toContain('warning: skipped topic audit');
    expect(text).toContain('plant/temp');
    expect(text).not.toContain('plant/audit/1');
  },
);
