// Describes the etcd members that fail, and the expiry of the certificate with which this node logs in to etcd.
import path from 'node:path';
import { isExpiring } from '../../../protocols/net/certificate-expiry.ts';
import type { EtcdHealth } from '../../../protocols/port/index.ts';
import { describeExpiry, RENEWAL_HINT } from '../../config/certificate-checks.ts';

export function failingEtcdMembers({ members }: EtcdHealth): string[] {
  return members
    .filter(({ failure }) => failure !== undefined)
    .map(
      ({ address, failure }) =>
        `the etcd member ${address} does not work (${failure}). The cluster needs a majority of the members; see "Failures of etcd" in docs/cluster/etcd.md`,
    );
}

/** The address in a message of {@link failingEtcdMembers}. Each node may report another failure for it. */
export function etcdMemberOf(message: string): string | undefined {
  return /^the etcd member (\S+) does not work/.exec(message)?.[1];
}

/** Also describes a certificate that has expired. */
export function expiringEtcdCertificate({ certificate }: EtcdHealth, nowMs: number): string | undefined {
  if (certificate === undefined || !isExpiring(certificate, nowMs)) return undefined;
  const { file, expiresAtMs } = certificate;
  return `the etcd certificate ${path.basename(file)} ${describeExpiry(expiresAtMs, nowMs)}; ${RENEWAL_HINT}`;
}
