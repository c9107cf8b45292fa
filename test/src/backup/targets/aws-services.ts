// Stand-ins on loopback for the services that give a role its credentials. No variable names any other address.
import { writeFileSync } from 'node:fs';
import http from 'node:http';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { onTestFinished, vi } from 'vitest';
import { temporaryDirectory } from '../../../helpers/hub-process.ts';
import { listen } from './s3-servers.ts';

export type AwsService = 'container' | 'web identity' | 'instance';

export const LIFETIME_MS = 3_600_000;

/** Selects the service in `process.env`, until the test ends. Its nth credentials have the token `SECRETTOKENn`. */
export async function startAwsService(kind: AwsService) {
  const service = {
    requests: 0,
    issued: 0,
    /** The status and body to answer with instead, or no answer at all. */
    fault: undefined as [number, string] | 'silence' | undefined,
  };
  const server = http.createServer(async (request, response) => {
    const body = await text(request);
    service.requests++;
    if (service.fault === 'silence') return;
    if (service.fault) return response.writeHead(service.fault[0]).end(service.fault[1]);
    if (request.url === '/latest/api/token') return response.end('SECRETPROOF');
    const { authorization, 'x-aws-ec2-metadata-token': token } = request.headers;
    const proof = authorization ?? token ?? new URLSearchParams(body).get('WebIdentityToken');
    if (proof !== 'SECRETPROOF') return response.writeHead(401).end();
    if (request.url!.endsWith('/security-credentials/')) return response.end('hub');
    const number = ++service.issued;
    const keys = {
      AccessKeyId: `SECRETID${number}`,
      SecretAccessKey: `SECRETKEY${number}`,
      [kind === 'web identity' ? 'SessionToken' : 'Token']: `SECRETTOKEN${number}`,
      Expiration: new Date(Date.now() + LIFETIME_MS).toISOString(),
    };
    if (kind !== 'web identity') return response.end(JSON.stringify(keys));
    const element = (name: string, content: string) => `<${name}>${content}</${name}>`;
    const credentials = element(
      'Credentials',
      Object.entries(keys)
        .map(([name, value]) => element(name, value))
        .join(''),
    );
    response.end(
      element('AssumeRoleWithWebIdentityResponse', element('AssumeRoleWithWebIdentityResult', credentials)),
    );
  });
  const url = await listen(server);
  const { path, remove } = temporaryDirectory();
  const tokenFile = join(path, 'token');
  writeFileSync(tokenFile, 'SECRETPROOF');
  const variables = {
    AWS_CONFIG_FILE: join(path, 'none'),
    AWS_SHARED_CREDENTIALS_FILE: join(path, 'none'),
    AWS_ENDPOINT_URL: url,
    AWS_ENDPOINT_URL_STS: url,
    AWS_EC2_METADATA_SERVICE_ENDPOINT: url,
    AWS_EC2_METADATA_DISABLED: String(kind !== 'instance'),
    ...(kind === 'container' && {
      AWS_CONTAINER_CREDENTIALS_FULL_URI: `${url}/credentials`,
      AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: tokenFile,
    }),
    ...(kind === 'web identity' && {
      AWS_ROLE_ARN: 'arn:aws:iam::123456789012:role/hub',
      AWS_WEB_IDENTITY_TOKEN_FILE: tokenFile,
    }),
  };
  for (const name of Object.keys(process.env))
    if (name.startsWith('AWS_') && !(name in variables)) vi.stubEnv(name, undefined);
  for (const [name, value] of Object.entries(variables)) vi.stubEnv(name, value);
  onTestFinished(() => {
    vi.unstubAllEnvs();
    // These stay, because a provider that the test has abandoned may still read them.
    for (const name of ['AWS_ENDPOINT_URL', 'AWS_EC2_METADATA_SERVICE_ENDPOINT'] as const)
      process.env[name] = url;
    remove();
  });
  return service;
}
