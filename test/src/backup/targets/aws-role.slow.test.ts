// `credentials = "aws"`, with AWS's own provider package against stand-ins for its services.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { openTarget } from '../../../../src/backup/targets/index.ts';
import { eventually } from '../../../helpers/wait.ts';
import { captureCommand } from '../../cli/run-command.ts';
import { publish } from '../../features/sinks/sink-hub.ts';
import { startReloadable } from '../../lifecycle/reloadable-hub.ts';
import { type AwsService, LIFETIME_MS, startAwsService } from './aws-services.ts';
import { startLink, startMockS3 } from './s3-servers.ts';

/** Records the session token of each request, and refuses the expired ones. */
async function startBucket() {
  const link = await startLink((await startMockS3(false, true)).endpoint);
  const bucket = { endpoint: link.endpoint, tokens: [], expired: new Set() };
  link.refuse = ({ headers }) => {
    bucket.tokens.push(headers['x-amz-security-token']);
    return bucket.expired.has(bucket.tokens.at(-1)) && [400, 'ExpiredToken'];
  };
  return bucket;
}

async function open(kind: AwsService, options = {}) {
  const [service, bucket] = [await startAwsService(kind), await startBucket()];
  const target = openTarget('s3://backups/hub', {
    endpoint: bucket.endpoint,
    credentials: 'aws',
    ...options,
  });
  onTestFinished(() => target.close());
  return { service, bucket, target };
}

const STS_REFUSAL =
  '<ErrorResponse><Error><Code>AccessDenied</Code><Message>Not authorized</Message></Error></ErrorResponse>';

describe.each([
  ['container', [403, 'SECRET'], /container's credential service failed/],
  ['web identity', [403, STS_REFUSAL], /AccessDenied: Not authorized/],
  ['instance', [404, 'SECRET'], /EC2 instance service does not answer, or has no role/],
] as const)('the %s service', (kind, refusal, cause) => {
  it('renews the credentials before they expire', async () => {
    const { service, bucket, target } = await open(kind);
    await target.put('a', Buffer.from('1'));
    await target.get('a');
    expect([service.issued, ...new Set(bucket.tokens)]).toEqual([1, 'SECRETTOKEN1']);
    vi.useFakeTimers({
      toFake: ['Date'],
      now: Date.now() + LIFETIME_MS - 4 * 60_000,
      shouldAdvanceTime: true,
    });
    onTestFinished(() => void vi.useRealTimers());
    await eventually(async () => {
      await target.get('a');
      expect(bucket.tokens.at(-1)).toBe('SECRETTOKEN2');
    });
  });

  it('repeats a request whose credentials have expired, and reports a failed renewal until it passes', async () => {
    const { service, bucket, target } = await open(kind);
    await target.put('a', Buffer.from('1'));
    bucket.expired.add('SECRETTOKEN1');
    await target.put('b', Buffer.from('2'));
    bucket.expired.add('SECRETTOKEN2');
    service.fault = [...refusal];
    const error = await target.get('b').catch((error) => error);
    expect(error).toMatchObject({ code: 'unavailable', message: expect.stringMatching(cause) });
    expect(error.message).not.toContain('SECRET');
    service.fault = undefined;
    expect(String(await target.get('b'))).toBe('2');
  });

  it('quotes no malformed answer', async () => {
    const { service, target } = await open(kind);
    service.fault = [200, '{"SecretAccessKey": SECRETKEY}'];
    await expect(target.get('a')).rejects.toThrow(/^cannot get credentials from AWS: (?!.*SECRET)/s);
  });

  it('gives up on a service that does not answer', async () => {
    const { service, target } = await open(kind, { timeoutMs: 200 });
    service.fault = 'silence';
    await expect(target.get('a')).rejects.toThrow('cannot get credentials from AWS');
  });
});

it('says that it has found no role', async () => {
  const { service, target } = await open('container');
  vi.stubEnv('AWS_CONTAINER_CREDENTIALS_FULL_URI', undefined);
  await expect(target.get('a')).rejects.toThrow(/no role or keys were found: .* access disabled/);
  expect(service.requests).toBe(0);
});

it('backs up, archives and restores with a role, from a reload on', async () => {
  const [service, { endpoint, tokens }] = [await startAwsService('container'), await startBucket()];
  const toml = (keys: string) => `[backup]
url = "s3://backups/hub"
endpoint = "${endpoint}"
${keys}
[[sink]]
name = "lake"
topics = ["plant"]
url = "s3://backups/lake"
endpoint = "${endpoint}"
${keys}
`;
  const hub = await startReloadable(toml('access_key_id = "id"\nsecret_access_key = "secret"'));
  const environment = {
    POLYLOG_ADMIN: hub.adminUrl,
    POLYLOG_BACKUP_ENDPOINT: endpoint,
    POLYLOG_BACKUP_CREDENTIALS: 'aws',
  };
  const succeed = async (line: string) =>
    expect(await captureCommand(line, '', { environment }), line).toMatchObject({ exitCode: 0 });
  const write = async () => {
    await publish(hub.broker.hub, 'plant', ['1']);
    await succeed('sinks flush lake');
    await succeed('backups now');
  };
  await write();
  expect([service.requests, ...new Set(tokens)]).toEqual([0, undefined]);
  await hub.reload(toml('credentials = "aws"'));
  await write();
  await succeed('restore s3://backups/hub --verify-only');
  expect(new Set(tokens)).toEqual(new Set([undefined, 'SECRETTOKEN1', 'SECRETTOKEN2', 'SECRETTOKEN3']));
});
