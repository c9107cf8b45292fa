// Runs SeaweedFS as an S3 server on loopback, with one empty bucket.
import { globSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { S3Client } from '../../src/backup/targets/s3-client.ts';
import { installFromConda } from '../cluster/harness/conda.ts';
import { Child, isInstalled } from '../helpers/child.ts';
import { freePort, LOOPBACK } from '../helpers/ports.ts';
import { until } from '../helpers/wait.ts';

export const BUCKET = 'plant-data';
export const S3_KEYS = { access_key_id: 'hub', secret_access_key: 'test-secret' };

const install = () => installFromConda('weed', 'seaweedfs');

export async function prepareSeaweedFs(): Promise<string | undefined> {
  return (await isInstalled('micromamba'))
    ? install().then(() => undefined, String)
    : 'micromamba is not installed';
}

export async function startSeaweedFs(directory: string) {
  const config = join(directory, 's3.json');
  const credentials = [{ accessKey: S3_KEYS.access_key_id, secretKey: S3_KEYS.secret_access_key }];
  writeFileSync(config, JSON.stringify({ identities: [{ name: 'hub', credentials, actions: ['Admin'] }] }));
  const ports = new Map<string, number>();
  for (const part of ['master', 'volume', 'filer', 's3'])
    for (const name of [`${part}.port`, `${part}.port.grpc`]) ports.set(name, await freePort());
  const args = [
    ...[
      'server',
      '-s3',
      `-dir=${directory}`,
      `-s3.config=${config}`,
      `-ip=${LOOPBACK}`,
      `-ip.bind=${LOOPBACK}`,
    ],
    ...['-master.telemetry=false', '-master.volumeSizeLimitMB=64', '-s3.port.iceberg=0'],
    ...Array.from(ports, ([name, port]) => `-${name}=${port}`),
  ];
  const server = new Child(await install(), args, {
    workingDirectory: directory,
    // Further volumes would delay writes for 20 s after the start.
    environment: { WEED_MASTER_VOLUME_GROWTH_COPY_1: '1' },
    timeoutMs: 600_000,
  });
  const endpoint = `http://${LOOPBACK}:${ports.get('s3.port')}`;
  const client = new S3Client(BUCKET, {
    endpoint,
    accessKeyId: S3_KEYS.access_key_id,
    secretAccessKey: S3_KEYS.secret_access_key,
  });
  const put = async (path: string) =>
    (await client.send({ method: 'PUT', path, body: Buffer.from(path) }, undefined).catch(() => {}))
      ?.status === 200;
  await until('SeaweedFS creates the bucket', () => put(''), 90_000);
  await until('SeaweedFS stores an object', () => put('ready'), 90_000);
  await until('SeaweedFS stores another', () => put('ready-again'), 90_000);
  client.close();
  return {
    endpoint,
    async stop() {
      server.kill('SIGKILL');
      await server.finished;
      for (const port of ports.values())
        for (const socket of globSync(`/tmp/seaweedfs-*-${port}.sock`)) rmSync(socket);
    },
  };
}
