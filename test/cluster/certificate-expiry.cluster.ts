// The expiry metric and problem of the peer listener's certificate.
import { expect, onTestFinished, test } from 'vitest';
import { createCertificates } from '../helpers/certificates.ts';
import { startCluster } from '../helpers/cluster.ts';

test('a node reports the expiry of the peer certificate that it has loaded', async () => {
  const cluster = await startCluster({ nodes: 0, settings: ['topics.state_partitions=1'] });
  onTestFinished(() => cluster.stop());
  const { renew } = await createCertificates(cluster.directory);
  const tomorrowSeconds = Math.floor(Date.now() / 1000) + 86_400;
  const { files } = await renew({ expiresAtMs: tomorrowSeconds * 1000 });
  const plain = cluster.configOf(1);
  const peer = { ...plain.cluster.peer, tls: { ...files, clientAuth: 'require' as const } };
  const { adminUrl } = await cluster.start(1, { ...plain, cluster: { ...plain.cluster, peer } });
  expect(await (await fetch(`${adminUrl}/metrics`)).text()).toContain(
    `polylog_tls_certificate_expiry_timestamp_seconds{listener="peer"} ${tomorrowSeconds}\n`,
  );
  expect((await (await fetch(`${adminUrl}/api/v1/problems`)).json()).items).toContainEqual(
    expect.objectContaining({
      kind: 'certificate-expiring',
      nodeId: 1,
      message: expect.stringContaining('"peer"'),
    }),
  );
});
