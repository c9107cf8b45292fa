// Checks of the listeners: ports, certificates, handshakes and outdated clients.
import { systemTimeMs } from '../../../../storage/base/wall-time.ts';
import {
  expiringAuthorities,
  expiringCertificates,
  mismatchedCaFiles,
  rejectionProblem,
  timeoutProblem,
} from '../tls-problems.ts';
import { type CheckContext, error, type Problem, pageLink, warning } from './problem.ts';

export function* keysAndCertificates({ target }: CheckContext): Generator<Problem> {
  const link = pageLink('overview');
  const nowMs = systemTimeMs(target.hub.clock);
  const certificates = target.certificates();
  const isPast = (atMs: number | undefined) => atMs !== undefined && atMs <= nowMs;
  for (const { name, certificateError, certificateExpiresAtMs, crlExpiresAtMs } of certificates) {
    if (certificateError !== undefined)
      yield error(
        'certificate-refused',
        `listener "${name}" cannot load its TLS files: ${certificateError}`,
        link,
      );
    if (isPast(certificateExpiresAtMs))
      yield error(
        'certificate-expired',
        `the certificate of listener "${name}" has expired; renew tls.cert`,
        link,
      );
    if (isPast(crlExpiresAtMs))
      yield error(
        'crl-expired',
        `the revocation list of listener "${name}" has expired; replace tls.crl`,
        link,
      );
  }
  for (const message of expiringCertificates(certificates, nowMs))
    yield warning('certificate-expiring', message, link);
  for (const message of expiringAuthorities(certificates, nowMs)) yield warning('ca-expiring', message, link);
  for (const message of mismatchedCaFiles(target.listeners())) yield warning('ca-mismatch', message, link);
  if (target.hub.authenticator.hasJwksFailure?.())
    yield warning(
      'jwks-failing',
      'the keys of security.jwt cannot be loaded; see jwks-refresh-failed in the log',
      pageLink('security'),
    );
}

export function* closedPorts({ target }: CheckContext): Generator<Problem> {
  for (const { name, port, reopenError } of target.listeners()) {
    if (reopenError === undefined) continue;
    const message = `listener "${name}" cannot open port ${port} again (${reopenError}). If another program has taken the port, stop that program. The hub keeps trying`;
    yield error('port-unavailable', message, pageLink('overview'));
  }
}

export function* failedHandshakes({ target }: CheckContext): Generator<Problem> {
  for (const { name, certificateRejections, connectTimeouts } of target.listeners()) {
    for (const group of certificateRejections?.recent ?? [])
      yield warning('tls-handshakes-failing', rejectionProblem(name, group), pageLink('overview'));
    if (connectTimeouts !== undefined)
      yield warning('connects-timing-out', timeoutProblem(name, connectTimeouts), pageLink('overview'));
  }
}

export function* oldKafkaRequests({ target }: CheckContext): Generator<Problem> {
  for (const { name, oldRequests = [] } of target.listeners())
    for (const { api, version, versionMin, clientId, remoteAddress } of oldRequests) {
      const message =
        `client ${JSON.stringify(clientId)} at ${remoteAddress} sent ${api} version ${version} to listener "${name}", but the oldest supported version is ${versionMin}. ` +
        'Upgrade the client, or raise its Kafka version, such as kafka_version = "3.0.0" in Telegraf';
      yield warning('kafka-client-too-old', message, pageLink('overview'));
    }
}
