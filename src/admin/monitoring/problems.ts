// Finds the problems that the dashboard's Overview and `polylog status` list. Each check reads this node's state.

import * as z from 'zod';
import { ATTRIBUTE } from '../../../protocols/mapping/attribute-names.ts';
import { isUnaddressedCommand } from '../../../protocols/mapping/command-storage.ts';
import { reservedNames } from '../../../protocols/mapping/device-templates.ts';
import { mappingOf } from '../../../protocols/mapping/hub-mapping.ts';
import { getsReceipts } from '../../../protocols/mapping/receipts.ts';
import { keyAdvice } from '../../../protocols/mapping/unmatched-keys.ts';
import type { ForwarderName, Principal } from '../../../protocols/port/index.ts';
import { ignoredHeadersOf } from '../../../protocols/writes/header-checks.ts';
import { ageMs, systemTimeMs } from '../../../storage/base/wall-time.ts';
import { TRIAL_NOTICE } from '../../backup/outputs.ts';
import type { Configuration } from '../../config/configuration.ts';
import { formatSource } from '../../config/sources.ts';
import { heaviestWriters, type LocatedWriter } from '../../security/quotas/heaviest-writers.ts';
import { formatWait } from '../format-wait.ts';
import type { AdminTarget } from '../http/target.ts';
import { describeLosses } from '../mqtt/bridge-losses.ts';
import { clockProblem } from '../node/clock.ts';
import { partitionHealth } from '../node/cluster.ts';
import { sharedAddressProblems } from '../node/shared-addresses.ts';
import { denialProblem } from '../security/denials.ts';
import { validatedTopics } from '../topics/validation-routes.ts';
import { wrongAddressMessages } from './address-problems.ts';
import { deviceClockProblem } from './device-clock-problem.ts';
import {
  formatMib,
  lowSpaceProblem,
  sizeFitProblem,
  sizeLimitProblem,
  withWriters,
} from './disk-problems.ts';
import { expiringEtcdCertificate, failingEtcdMembers } from './etcd-problems.ts';
import { fleetMemoryProblem } from './fleet-memory-problem.ts';
import type { Sample } from './history.ts';
import { inputLossProblem } from './input-loss-problem.ts';
import { groupLags } from './lag.ts';
import { endingPasswordsProblem } from './password-problem.ts';
import {
  expiringAuthorities,
  expiringCertificates,
  mismatchedCaFiles,
  rejectionProblem,
  timeoutProblem,
} from './tls-problems.ts';

const LONG_TRANSACTION_MS = 60_000;
/** A consumer that assigns its own partitions is no member of its group, but it commits. */
export const IDLE_GROUP_MS = 15_000;
/** Fewer failures per minute are probably typing errors. */
const FAILED_LOGINS_MIN = 3;
/** How long a record that the delay queue has dropped is reported. */
const RECENT_DROP_MS = 15 * 60_000;
/** A missing command is often noticed late. A change of the rules ends the problem at once. */
const UNMATCHED_KEY_MS = 60 * 60_000;
const IGNORED_HEADER_MS = 60 * 60_000;
/** Indexing fewer records ends too soon to be worth a warning. */
const BACKFILL_RECORDS_MIN = 1_000_000;
/** Further problems of a check are only counted. */
const PROBLEMS_PER_CHECK_MAX = 10;

export const problemSchema = z
  .strictObject({
    kind: z.string().meta({ description: 'A stable identifier, such as `bridge-down`.' }),
    severity: z.enum(['error', 'warning']),
    message: z.string(),
    link: z.string().meta({ description: "The dashboard page with the details, relative to the hub's URL." }),
    nodeId: z.int().optional().meta({ description: 'In a cluster, the affected node, if there is one.' }),
  })
  .meta({ id: 'Problem', description: 'A condition that needs attention.' });

export type Problem = z.output<typeof problemSchema>;

export interface CheckContext {
  readonly target: AdminTarget;
  /** May describe the cluster. A check must hide the topics and groups that it may not describe. */
  readonly principal: Principal;
  readonly lastMinute: readonly Sample[];
  readonly configuration?: Configuration | undefined;
}

type Check = (context: CheckContext) => Iterable<Problem> | AsyncIterable<Problem>;

const NODE_CHECKS: readonly Check[] = [
  readiness,
  etcd,
  refusedReload,
  keysAndCertificates,
  closedPorts,
  failedHandshakes,
  oldKafkaRequests,
  diskSpace,
  throttledWriters,
  lostPublishes,
  storage,
  unreadableRecords,
  lostRecords,
  compactions,
  segmentMerges,
  volumes,
  overload,
  systemClock,
  deviceClocks,
  reservedDeviceNames,
  stalledClients,
  backup,
  bridges,
  sinks,
  backlogs,
  stalledErasures,
  withheldReadings,
  delayedMessages,
  queues,
  schemaRegistry,
  invalidValues,
  unmatchedKeys,
  wrongAddresses,
  invalidHeaders,
  ignoredReceiptRequests,
  idleGroups,
  failedLogins,
  endingPasswords,
  unconfirmedAssignments,
  deniedRequests,
  loginService,
  droppedMessages,
  overtakenSessions,
  missedCommands,
  oversizedCommands,
  expiredCommands,
  clientEvents,
  lastValues,
  stalledTransactions,
];

export async function nodeProblems(context: CheckContext): Promise<Problem[]> {
  const problems: Problem[] = [];
  for (const check of NODE_CHECKS) {
    const found = await Array.fromAsync(check(context));
    problems.push(...found.slice(0, PROBLEMS_PER_CHECK_MAX));
    const next = found[PROBLEMS_PER_CHECK_MAX];
    if (next === undefined) continue;
    const message = `more problems of the kind ${next.kind}: ${found.length - PROBLEMS_PER_CHECK_MAX}`;
    problems.push({ ...next, message, link: next.link.replace(/\?.*/, '') });
  }
  return problems;
}

/** Every node finds the same problems here. */
export function* clusterProblems(target: AdminTarget): Generator<Problem> {
  yield* givenUpBacklogs(target);
  const { hub } = target;
  const { multiNode } = hub.cluster;
  if (multiNode === undefined) return;
  const link = pageLink('cluster');
  const members = multiNode.members();
  for (const { nodeId, state } of members)
    if (state === 'down') yield error('node-down', `node ${nodeId} is down`, link);
  for (const message of sharedAddressProblems(target)) yield error('kafka-address-shared', message, link);
  const { offlinePartitions: offline, underReplicatedPartitions: behind } = partitionHealth(
    hub,
    members,
  ).counts;
  if (offline > 0) yield error('partitions-offline', `partitions without a leader: ${offline}`, link);
  if (behind > 0)
    yield warning('partitions-under-replicated', `under-replicated partitions: ${behind}`, link);
}

export function errorsFirst(problems: readonly Problem[]): Problem[] {
  return problems.toSorted((a, b) => Number(b.severity === 'error') - Number(a.severity === 'error'));
}

function* readiness({ target }: CheckContext): Generator<Problem> {
  for (const reason of target.ready()) yield error('not-ready', reason, pageLink('cluster'));
}

function* etcd({ target: { hub } }: CheckContext): Generator<Problem> {
  const health = hub.cluster.multiNode?.etcdHealth();
  if (health === undefined) return;
  const link = pageLink('cluster');
  for (const message of failingEtcdMembers(health)) yield error('etcd-member-down', message, link);
  const nowMs = systemTimeMs(hub.clock);
  const expiry = expiringEtcdCertificate(health, nowMs);
  if (expiry === undefined) return;
  yield health.certificate!.expiresAtMs <= nowMs
    ? error('etcd-certificate-expired', expiry, link)
    : warning('etcd-certificate-expiring', expiry, link);
}

/** Omits the errors, which can quote settings that only an admin may see. */
function* refusedReload({ configuration }: CheckContext): Generator<Problem> {
  const issue = configuration?.lastReload?.issues?.[0];
  if (issue === undefined) return;
  const message = `the last reload was refused (${formatSource(issue.source)}), and a restart may fail. Run "polylog reload" to see the errors`;
  yield error('reload-refused', message, pageLink('overview'));
}

function* keysAndCertificates({ target }: CheckContext): Generator<Problem> {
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

function* closedPorts({ target }: CheckContext): Generator<Problem> {
  for (const { name, port, reopenError } of target.listeners()) {
    if (reopenError === undefined) continue;
    const message = `listener "${name}" cannot open port ${port} again (${reopenError}). If another program has taken the port, stop that program. The hub keeps trying`;
    yield error('port-unavailable', message, pageLink('overview'));
  }
}

function* failedHandshakes({ target }: CheckContext): Generator<Problem> {
  for (const { name, certificateRejections, connectTimeouts } of target.listeners()) {
    for (const group of certificateRejections?.recent ?? [])
      yield warning('tls-handshakes-failing', rejectionProblem(name, group), pageLink('overview'));
    if (connectTimeouts !== undefined)
      yield warning('connects-timing-out', timeoutProblem(name, connectTimeouts), pageLink('overview'));
  }
}

function* oldKafkaRequests({ target }: CheckContext): Generator<Problem> {
  for (const { name, oldRequests = [] } of target.listeners())
    for (const { api, version, versionMin, clientId, remoteAddress } of oldRequests) {
      const message =
        `client ${JSON.stringify(clientId)} at ${remoteAddress} sent ${api} version ${version} to listener "${name}", but the oldest supported version is ${versionMin}. ` +
        'Upgrade the client, or raise its Kafka version, such as kafka_version = "3.0.0" in Telegraf';
      yield warning('kafka-client-too-old', message, pageLink('overview'));
    }
}

function* throttledWriters({ target: { hub } }: CheckContext): Generator<Problem> {
  for (const { user, clientId, key, rate, durationMs } of hub.quotas.throttledWriters()) {
    const client = clientId === '' || clientId === user ? '' : `client ${JSON.stringify(clientId)} of `;
    const message =
      `${client}user ${JSON.stringify(user)} has been held to its ${key} of ${rate} per second for ${formatWait(durationMs)}. ` +
      'Unless it is sending a backlog, repair it or raise its quota';
    const link = hub.users.devices.added.has(user)
      ? pageLink('devices', { id: clientId || user })
      : pageLink('security');
    yield warning('writer-throttled', message, link);
  }
}

function* lostPublishes({ target: { messaging } }: CheckContext): Generator<Problem> {
  for (const loss of messaging?.inputLosses() ?? [])
    yield warning('publishes-lost', inputLossProblem(loss), pageLink('devices', { id: loss.clientId }));
}

async function* diskSpace({ target }: CheckContext): AsyncGenerator<Problem> {
  let writers: readonly LocatedWriter[] | undefined;
  for await (const problem of spaceProblems(target)) {
    writers ??= await heaviestWriters(target.hub);
    yield { ...problem, message: withWriters(problem.message, writers) };
  }
}

async function* spaceProblems({ hub }: AdminTarget): AsyncGenerator<Problem> {
  const link = pageLink('topics', { sort: 'bytes' });
  const mainSpace = await hub.diskSpace();
  for (const [index, dir] of hub.logDirs.list().entries()) {
    const isMain = index === 0;
    const label = isMain ? 'the disk' : `volume "${dir.name}"`;
    const space = isMain ? mainSpace : await hub.logDirs.space(dir.name);
    const low = lowSpaceProblem(dir, space, label);
    if (low !== undefined)
      yield isMain ? warning('disk-low', low, link) : warning('volume-low', low, pageLink('overview'));
    const tooLarge = sizeFitProblem(dir, space, label);
    if (tooLarge !== undefined) yield warning('retention-size-too-large', tooLarge, link);
    const exceeded = sizeLimitProblem(dir, label);
    if (exceeded !== undefined) yield warning('retention-size-exceeded', exceeded, link);
  }
}

function* storage({ target }: CheckContext): Generator<Problem> {
  const { length } = target.scrubStatus().damaged;
  if (length > 0)
    yield error(
      'segments-damaged',
      `segments with missing or corrupt records: ${length}`,
      pageLink('overview'),
    );
}

function* unreadableRecords({ target, principal }: CheckContext): Generator<Problem> {
  for (const { topic, partition, offset, endOffset, isMissing, outlastsRetention } of target.scrubStatus()
    .gaps) {
    if (!target.hub.access.allows(principal, 'describe', 'topic', topic)) continue;
    // The dashboard capitalises the first letter, so the topic name must not come first.
    const message =
      `partition ${topic}-${partition}: offsets ${offset} to ${endOffset - 1} are ${isMissing ? 'missing' : 'damaged'}, and readers skip them. ` +
      (outlastsRetention
        ? 'Stop the hub and restore the segment file. Otherwise the hub gives them up seven days after it found the damage'
        : `Stop the hub and restore the segment file, wait for retention, or delete all records before offset ${endOffset}, including the intact ones`);
    yield error('records-unreadable', message, pageLink('overview'));
  }
}

function* lostRecords({ target, principal }: CheckContext): Generator<Problem> {
  for (const { topic, partition, offset, endOffset } of target.scrubStatus().lost) {
    if (!target.hub.access.allows(principal, 'describe', 'topic', topic)) continue;
    const message = `partition ${topic}-${partition}: any records at offsets ${offset} to ${endOffset - 1} are lost, and readers skip them`;
    yield warning('records-lost', message, pageLink('topics', { topic }));
  }
}

function* compactions({ target, principal }: CheckContext): Generator<Problem> {
  for (const { topic, partition, reason } of target.compactionFailures()) {
    if (!target.hub.access.allows(principal, 'describe', 'topic', topic)) continue;
    const message = `partition ${topic}-${partition} cannot be compacted: ${reason}`;
    yield warning('compaction-failing', message, pageLink('topics', { topic }));
  }
}

function* segmentMerges({ target, principal }: CheckContext): Generator<Problem> {
  for (const { topic, partition, reason } of target.mergeFailures()) {
    if (!target.hub.access.allows(principal, 'describe', 'topic', topic)) continue;
    const message = `partition ${topic}-${partition}: small segments cannot be merged: ${reason}`;
    yield warning('merge-failing', message, pageLink('topics', { topic }));
  }
}

/** Readiness reports the volumes whose partitions are affected. */
function* volumes({ target: { hub }, principal }: CheckContext): Generator<Problem> {
  const link = pageLink('overview');
  for (const { name, problem, partitions } of hub.logDirs.list().slice(1)) {
    if (problem !== undefined && partitions === 0)
      yield warning('volume-offline', `volume "${name}" is offline: ${problem}`, link);
  }
  for (const { topic, partition, to, error } of hub.logDirs.moves()) {
    if (error !== undefined && hub.access.allows(principal, 'describe', 'topic', topic))
      yield warning(
        'volume-move-failing',
        `${topic}-${partition} cannot move to volume "${to}": ${error}`,
        link,
      );
  }
}

function* overload({ target }: CheckContext): Generator<Problem> {
  const link = pageLink('overview');
  const { isShort, isTight, describeUse } = target.hub.memory.pressure;
  const advice = () =>
    `${describeUse ? `${describeUse()}. ` : ''}Add memory and raise server.memory_limit if it is set, or reduce the load`;
  if (isShort) {
    const message = `the hub is near its memory limit and refuses new work. ${advice()}`;
    yield error('memory-short', message, link);
  } else if (isTight) {
    const message = `the hub is near its memory limit, so backlogs and history are read more slowly. ${advice()}`;
    yield warning('memory-tight', message, link);
  }
  const fleetMemory = fleetMemoryProblem(target);
  if (fleetMemory !== undefined) yield warning('fleet-needs-memory', fleetMemory, link);
  const waitingCount = target.messaging?.waitingPublishCount() ?? 0;
  if (waitingCount > 0) {
    const message = `MQTT publishes are waiting to be stored: ${waitingCount}. The log event mqtt-publish-waiting has the cause`;
    yield warning('publishes-waiting', message, link);
  }
  for (const { name, refusals } of target.listeners()) {
    if (refusals === undefined) continue;
    const message = `listener "${name}" has refused connections: ${refusals.count}, the last because ${refusals.lastReason}`;
    yield warning('connections-refused', message, link);
  }
}

function* systemClock({ target: { hub } }: CheckContext): Generator<Problem> {
  const message = clockProblem(hub.clock);
  if (message !== undefined) yield warning('clock-not-trusted', message, pageLink('overview'));
}

/** `devices add` refuses such a name, but the topics can change after the device was added. */
function* reservedDeviceNames({ target: { hub } }: CheckContext): Generator<Problem> {
  const name = [...reservedNames(hub.settings)].find((each) => hub.users.devices.added.has(each));
  if (name === undefined) return;
  yield warning(
    'device-name-reserved',
    `the name of device ${JSON.stringify(name)} is a fixed level in [device_topics], so it may use topics that are not its own; remove it, and add it under another name`,
    pageLink('devices', { id: name }),
  );
}

function* deviceClocks({ target: { hub, messaging }, principal }: CheckContext): Generator<Problem> {
  for (const time of messaging?.wrongClocks() ?? []) {
    const { clientId, mqttTopic, kafkaTopic } = time;
    const showsTopic =
      mqttTopic !== undefined && hub.access.allowsMqtt(principal, 'read', mqttTopic, kafkaTopic);
    const message = deviceClockProblem(time, showsTopic);
    yield warning('device-clock-wrong', message, pageLink('devices', { id: clientId }));
  }
}

function* stalledClients({ target: { messaging } }: CheckContext): Generator<Problem> {
  for (const clientId of messaging?.stalledClients() ?? []) {
    const message = `client ${JSON.stringify(clientId)} was disconnected because it read none of its messages for a minute, while the memory for output was used up. Check its link and its firmware`;
    yield warning('client-not-reading', message, pageLink('devices', { id: clientId }));
  }
}

function* backup({ target }: CheckContext): Generator<Problem> {
  const status = target.continuousBackup?.status();
  if (status === undefined) return;
  const link = pageLink('overview');
  const reason = status.error ?? 'an upload is still in progress';
  if (status.isOverdue)
    yield error(
      'backup-overdue',
      `no restore point for ${Math.floor(status.ageMs! / 60_000)} minutes: ${reason}`,
      link,
    );
  else if (status.state === 'failing')
    yield warning('backup-failing', `the last backup attempt failed: ${reason}`, link);
  if (status.state === 'incomplete') yield error('backup-incomplete', reason, link);
  if (status.state === 'trial') yield warning('trial-hub', TRIAL_NOTICE, link);
  if (status.warning !== undefined) yield warning('backup-at-risk', status.warning, link);
}

function* clientEvents({ target: { messaging } }: CheckContext): Generator<Problem> {
  const reason = messaging?.devices.eventProblem();
  if (reason !== undefined)
    yield warning('client-events-delayed', `client events cannot be written: ${reason}`, pageLink('devices'));
  const devices = messaging?.devices.changeProblem();
  if (devices !== undefined)
    yield warning(
      'device-changes-delayed',
      `added or removed devices whose sessions are not updated: ${devices}`,
      pageLink('devices'),
    );
  const receiptReason = messaging?.devices.receiptProblem();
  if (receiptReason !== undefined)
    yield warning('receipts-delayed', `receipts cannot be written: ${receiptReason}`, pageLink('devices'));
}

function* lastValues({ target: { messaging } }: CheckContext): Generator<Problem> {
  const { gap, topics, unindexedRecords } = messaging?.lastValues.status() ?? {};
  const link = pageLink('mqtt');
  if (gap === 'memory-limit')
    yield warning(
      'last-values-full',
      `the last-value index is full at ${topics} topics, and omits some new ones`,
      link,
    );
  else if (gap === 'indexing' && unindexedRecords! > BACKFILL_RECORDS_MIN)
    yield warning(
      'last-values-indexing',
      `last values are incomplete; records left to index: ${unindexedRecords}`,
      link,
    );
}

/** A single takeover is normal when a bridge moves to another node. */
const REPEATED_TAKEOVERS = 3;

async function* bridges({ target: { hub, messaging } }: CheckContext): AsyncGenerator<Problem> {
  const link = pageLink('mqtt', { tab: 'bridges' });
  for (const bridge of (await messaging?.bridges.list()) ?? []) {
    const { name, nodeId, state, error: reason, refusedFilters = [], held, retrying, takeovers = 0 } = bridge;
    if (hub.cluster.multiNode !== undefined && nodeId === undefined) continue;
    if (state !== 'connected' && reason !== undefined)
      yield error('bridge-down', `bridge "${name}" is down: ${reason}`, link);
    if (held !== undefined)
      yield error(
        'bridge-held',
        `bridge "${name}" holds its messages, because the remote broker accepts none: ${held.reason}`,
        link,
      );
    else if (state === 'connected' && retrying !== undefined)
      yield warning(
        'bridge-retrying',
        `bridge "${name}" is retrying a message that failed: ${retrying.reason}`,
        link,
      );
    if (takeovers >= REPEATED_TAKEOVERS)
      yield error(
        'bridge-taken-over',
        `bridge "${name}" shares its client ID with another client; give each its own client_id`,
        link,
      );
    for (const { filter } of refusedFilters)
      yield warning('bridge-filter-refused', `bridge "${name}" cannot subscribe to "${filter}"`, link);
    const losses = describeLosses(bridge.losses ?? {});
    if (losses.length > 0)
      yield warning(
        'bridge-dropping',
        `bridge "${name}" has not forwarded some messages: ${losses.join('; ')}. To clear this, run: polylog bridges dismiss ${name}`,
        link,
      );
  }
}

async function* sinks({ target }: CheckContext): AsyncGenerator<Problem> {
  const link = pageLink('sinks');
  for (const sink of target.sinks?.list() ?? []) {
    const { name, state, error: reason, lag, givenUp, unmatchedTopics } = sink;
    if (state === 'retrying' || (state === 'waiting' && !(await target.sinks!.mayRunElsewhere(name))))
      yield error('sink-down', `sink "${name}" is not copying: ${reason}`, link);
    if (state === 'paused')
      yield warning(
        'sink-paused',
        `sink "${name}" is paused, with a lag of ${lag}. To continue, run: polylog sinks resume ${name}`,
        link,
      );
    if (unmatchedTopics.length > 0)
      yield warning(
        'sink-topic-missing',
        `sink "${name}" finds no topic for "${unmatchedTopics[0]}"${unmatchedTopics.length > 1 ? ` and ${unmatchedTopics.length - 1} more` : ''}. Check the spelling, or create the topic`,
        link,
      );
    const { lost, deadLetters } = sink.undismissed;
    // Only the node that runs the sink lists its losses.
    const { topicDeleted = 0, unknown = 0 } =
      state === 'waiting' ? {} : target.hub.losses.of({ kind: 'sink', name });
    const rejected = [
      deadLetters > 0 && `${deadLetters} dead-lettered`,
      givenUp > 0 && `${givenUp} rejected`,
    ].filter(Boolean);
    const counts = [
      rejected.length > 0 &&
        `${rejected.join(' and ')}, of which "polylog sinks redrive ${name}" sends the remembered ones again`,
      lost > topicDeleted && `${lost - topicDeleted} lost to retention or a limit`,
      topicDeleted > 0 && `${topicDeleted} in deleted topics`,
      unknown > 0 && 'an unknown number in a topic that was deleted while the sink was not running',
    ].filter(Boolean);
    if (counts.length > 0)
      yield warning(
        'sink-dropping',
        `sink "${name}" has not delivered some records: ${counts.join('; ')}. To clear this, run: polylog sinks dismiss ${name}`,
        link,
      );
  }
}

function* withheldReadings({ target: { erasures } }: CheckContext): Generator<Problem> {
  for (const name of erasures?.withheldDevices() ?? [])
    yield warning(
      'readings-withheld',
      `readings of ${name} are dated within its former customer's time, so they are withheld. List them with: polylog consume '$withheld/#'`,
      pageLink('devices', { id: name }),
    );
}

function* stalledErasures({ target: { erasures } }: CheckContext): Generator<Problem> {
  const obstacle = erasures?.localStatus.obstacle;
  if (obstacle === undefined) return;
  const count = erasures!.names('pending').length;
  const devices = count === 1 ? '1 device' : `${count} devices`;
  yield warning('erasure-stalled', `the erasure of ${devices} waits: ${obstacle}`, pageLink('devices'));
}

async function* backlogs({ target }: CheckContext): AsyncGenerator<Problem> {
  for (const { kind, name, spared, sparedBytes } of (await target.backlogs?.list()) ?? []) {
    yield warning(
      'backlog-spared',
      `records past their retention are held for ${kind} "${name}": ${spared}, in ${formatMib(sparedBytes)}. The oldest are deleted when space is short`,
      forwarderLink(kind),
    );
  }
}

function* givenUpBacklogs({ hub, backlogs }: AdminTarget): Generator<Problem> {
  for (const { kind, name } of backlogs?.forwarders ?? []) {
    const { space } = hub.losses.of({ kind, name });
    if (space === undefined) continue;
    const message = `records were deleted for space before ${kind} "${name}" had forwarded them: ${space}. To clear this, run: polylog ${kind}s dismiss ${name}`;
    yield warning('backlog-given-up', message, forwarderLink(kind));
  }
}

function forwarderLink(kind: ForwarderName['kind']): string {
  return kind === 'sink' ? pageLink('sinks') : pageLink('mqtt', { tab: 'bridges' });
}

function* delayedMessages({ target: { hub } }: CheckContext): Generator<Problem> {
  const summary = hub.delays?.queue?.summary();
  if (summary === undefined) return;
  const link = pageLink('delayed');
  if (summary.overdueReason !== null)
    yield error('delayed-overdue', `delayed messages are overdue: ${summary.overdueReason}`, link);
  if (summary.lastDropAtMs !== null && summary.lastDropAtMs >= hub.clock.now() - RECENT_DROP_MS)
    yield warning(
      'delayed-dropped',
      `delayed messages were refused when due: ${summary.dropped} dropped`,
      link,
    );
}

function* schemaRegistry({ target: { hub } }: CheckContext): Generator<Problem> {
  const link = pageLink('schemas');
  for (const { kind, message } of hub.schemas.problems()) {
    if (kind === 'failing')
      yield error(
        'schema-registry-failing',
        `the schema registry failed in the last minute: ${message}`,
        link,
      );
    else if (kind === 'full')
      yield warning('schema-registry-full', `the schema registry refused a change: ${message}`, link);
    else if (kind === 'births-failing')
      yield error(
        'sparkplug-births-failing',
        `Sparkplug births cannot be stored, which delays retention; ${message}`,
        pageLink('topics'),
      );
    else
      yield warning('sparkplug-births-lost', `Sparkplug births were dropped: ${message}`, pageLink('topics'));
  }
}

function* invalidValues({ target: { hub }, principal }: CheckContext): Generator<Problem> {
  for (const topic of validatedTopics(hub, principal)) {
    const { invalid, lastFailure, notKept, lastNotKept } = hub.validation.status(topic);
    if (lastFailure === null || lastFailure.atMs < hub.clock.now() - RECENT_DROP_MS) continue;
    const lost =
      lastNotKept === null ? '' : `. Its rejects topic lacks ${notKept} of them: ${lastNotKept.reason}`;
    const message = `topic "${topic.name}" has refused values that do not match its schema: ${invalid}${lost}`;
    yield warning('schema-mismatch', message, pageLink('topics', { topic: topic.name }));
  }
}

function* unmatchedKeys({ target: { hub }, principal }: CheckContext): Generator<Problem> {
  for (const topic of hub.topics.list()) {
    const { name } = topic;
    const last = mappingOf(hub).unmatchedKeys.last(topic);
    if (last === undefined || last.atMs < hub.clock.now() - UNMATCHED_KEY_MS) continue;
    if (!hub.access.allows(principal, 'describe', 'topic', name)) continue;
    const shown = hub.access.allows(principal, 'read', 'topic', name)
      ? ` with the key ${JSON.stringify(last.key)}`
      : '';
    const message =
      `a record${last.key === undefined ? ' without a key' : shown} in topic "${name}" does not fit the rule "${last.rule.rule.match}", ` +
      `so its MQTT topic is "${name}"; ${keyAdvice(last.rule)}`;
    yield warning('mapping-key-unmatched', message, pageLink('mapping'));
  }
}

async function* wrongAddresses({ target, principal }: CheckContext): AsyncGenerator<Problem> {
  for await (const { topic, message } of wrongAddressMessages(target, principal))
    yield warning('commands-misaddressed', message, pageLink('topics', { topic }));
}

function* invalidHeaders({ target: { hub }, principal }: CheckContext): Generator<Problem> {
  const { access, clock, topics } = hub;
  for (const { name: topic } of topics.list()) {
    for (const [name, { value, form, atMs }] of ignoredHeadersOf(hub, topic)?.invalid ?? []) {
      if (atMs < clock.now() - IGNORED_HEADER_MS || !access.allows(principal, 'describe', 'topic', topic))
        continue;
      const shown = access.allows(principal, 'read', 'topic', topic) ? `=${JSON.stringify(value)}` : '';
      const effect = name === ATTRIBUTE.EXPIRY ? 'made it expire at once' : 'is ignored';
      const message = `the header ${name}${shown} of a record in topic "${topic}" ${effect}; it must be ${form}`;
      yield warning('header-invalid', message, pageLink('topics', { topic }));
    }
  }
}

function* ignoredReceiptRequests({ target: { hub }, principal }: CheckContext): Generator<Problem> {
  const { access, clock, settings, topics } = hub;
  const isOff = settings.receiptsTopic === undefined;
  for (const { name: topic } of topics.list()) {
    const request = ignoredHeadersOf(hub, topic)?.request;
    if (request === undefined || request.atMs < clock.now() - IGNORED_HEADER_MS) continue;
    if (!isOff && (getsReceipts(settings, request.mqttTopic) || isUnaddressedCommand(hub, request.mqttTopic)))
      continue;
    if (!access.allows(principal, 'describe', 'topic', topic)) continue;
    const shown = access.allowsMqtt(principal, 'read', request.mqttTopic, topic)
      ? JSON.stringify(request.mqttTopic.slice(0, 128))
      : 'its MQTT topic';
    const fix = isOff ? 'set mqtt.receipts_topic' : `add a filter for ${shown} to mqtt.receipts_for`;
    const message = `a record in topic "${topic}" asks for a receipt, but gets none; ${fix}`;
    yield warning('receipts-off', message, pageLink('topics', { topic }));
  }
}

function* idleGroups({ target, principal }: CheckContext): Generator<Problem> {
  const { access, clock } = target.hub;
  const isVisible = ({ topic }: { topic: string }) => access.allows(principal, 'describe', 'topic', topic);
  const cutoffMs = clock.now() - IDLE_GROUP_MS;
  const idle = [...groupLags(target, isVisible)].filter(
    ({ group, lag, uncommittedRecords, committedAtMs }) =>
      group.members.length === 0 &&
      lag + uncommittedRecords > 0 &&
      committedAtMs <= cutoffMs &&
      access.allows(principal, 'describe', 'group', group.groupId),
  );
  for (const { group, lag, uncommittedRecords } of idle.sort((a, b) => b.lag - a.lag)) {
    const unknown =
      uncommittedRecords > 0 ? `, plus ${uncommittedRecords} records in partitions without a commit` : '';
    const message = `group "${group.groupId}" has no members and a lag of ${lag}${unknown}`;
    yield warning('group-idle', message, pageLink('consumers', { protocol: 'kafka', id: group.groupId }));
  }
}

/** Omits the user and the reason, which would tell a viewer which users exist. */
function* failedLogins({ target, lastMinute }: CheckContext): Generator<Problem> {
  const failed = lastMinute.reduce((sum, sample) => sum + sample.failedLogins, 0);
  const last = target.hub.authenticator.lastRejected?.();
  if (failed < FAILED_LOGINS_MIN || last === undefined) return;
  const { listener, remoteAddress, clientId } = last;
  const source = `${clientId ? `client "${clientId}" at ` : ''}${remoteAddress} on listener "${listener}"`;
  const isMqtt = target
    .listeners()
    .some(({ name, protocol }) => name === listener && protocol.startsWith('mqtt'));
  const link = isMqtt ? pageLink('devices', { state: 'refused' }) : pageLink('security');
  yield warning(
    'logins-failing',
    `failed logins in the last minute: ${failed}, the last from ${source}`,
    link,
  );
}

function* unconfirmedAssignments({ target: { hub } }: CheckContext): Generator<Problem> {
  if (hub.users.deviceLogins?.customers.isConfirmed === false)
    yield error(
      'assignments-unconfirmed',
      'customers see no device, because a restore may have undone assignments. Check "polylog devices logins", and run "polylog devices assign --confirm"',
      pageLink('devices'),
    );
}

function* endingPasswords({ target: { hub } }: CheckContext): Generator<Problem> {
  const message = endingPasswordsProblem(hub);
  if (message !== undefined)
    yield warning('old-passwords-ending', message, pageLink('devices', { logins: 'changing' }));
}

async function* deniedRequests({ target: { hub }, principal }: CheckContext): AsyncGenerator<Problem> {
  const mqtt = await denialProblem(hub, principal, 'mqtt');
  if (mqtt !== undefined)
    yield warning('mqtt-access-denied', mqtt.message, pageLink('devices', { id: mqtt.clientId! }));
  const creation = await denialProblem(hub, principal, 'other');
  if (creation !== undefined) yield warning('topic-creation-denied', creation.message, pageLink('topics'));
}

function* loginService({ target }: CheckContext): Generator<Problem> {
  const reason = target.hub.authenticator.serviceFailure?.();
  if (reason === undefined) return;
  yield error(
    'login-service-failing',
    `the login service failed in the last minute: ${reason}`,
    pageLink('security'),
  );
}

function* droppedMessages({ lastMinute }: CheckContext): Generator<Problem> {
  const dropped = lastMinute.reduce((sum, sample) => sum + sample.dropped, 0);
  if (dropped === 0) return;
  const message = `MQTT messages dropped in the last minute: ${dropped}`;
  yield warning('messages-dropped', message, pageLink('devices', { sort: 'dropped' }));
}

async function* overtakenSessions({ target, lastMinute }: CheckContext): AsyncGenerator<Problem> {
  const overtaken = new Set(await target.messaging?.devices.overtaken());
  for (const { name, session } of overtaken.size === 0 ? [] : await target.messaging!.bridges.list())
    if (overtaken.delete(session))
      yield warning(
        'bridge-overtaken',
        `bridge "${name}" may have lost messages to retention or a limit. To count them, run: polylog sessions show '${session}'`,
        pageLink('mqtt', { tab: 'bridges' }),
      );
  const offline = [...overtaken];
  if (offline.length === 0 && !lastMinute.some(({ unknownLosses }) => unknownLosses > 0)) return;
  const message =
    offline.length === 0
      ? 'retention overtook an MQTT session, which may have lost messages'
      : `offline MQTT sessions that may have lost messages to retention: ${offline.length}, such as ${JSON.stringify(offline[0]!.slice(0, 100))}`;
  yield warning('sessions-overtaken', message, pageLink('devices'));
}

async function* missedCommands({ target: { messaging } }: CheckContext): AsyncGenerator<Problem> {
  const { names = [], keepsCommands } = (await messaging?.devices.missedCommands()) ?? {};
  const [name] = names;
  if (name === undefined) return;
  const others = names.length > 1 ? ` and ${names.length - 1} more` : '';
  const advice = keepsCommands
    ? 'With mqtt.keep_commands, commands wait from its next connection on, within the limit on sessions'
    : 'Set mqtt.keep_commands = true, so that commands also wait for devices that start clean';
  const message = `device ${JSON.stringify(name)}${others} missed commands while offline without a session. ${advice}`;
  yield warning('commands-missed', message, pageLink('devices', { id: name }));
}

function* expiredCommands({ target: { messaging } }: CheckContext): Generator<Problem> {
  const [name, ...rest] = messaging?.devices.expiredByDefault() ?? [];
  if (name === undefined) return;
  const others = rest.length > 0 ? ` and ${rest.length} more` : '';
  const message = `device ${JSON.stringify(name)}${others} lost commands that had waited for over an hour. Set mqtt.keep_commands to a duration above the longest sleep of a device, or to "1h" if late commands are unwanted`;
  yield warning('commands-expired', message, pageLink('devices', { id: name }));
}

function* oversizedCommands({ target: { messaging } }: CheckContext): Generator<Problem> {
  for (const { name, bytes } of messaging?.devices.oversizedCommands() ?? []) {
    const message = `device ${JSON.stringify(name)} did not acknowledge a command of ${bytes} bytes in five connections. It may exceed the device's buffer, and further large commands may each end a connection. To drop all that wait, run: polylog devices cancel ${name}`;
    yield warning('commands-too-large', message, pageLink('devices', { id: name }));
  }
}

async function* queues({ target: { hub }, principal }: CheckContext): AsyncGenerator<Problem> {
  const listed = await hub.queues.list('node');
  for (const { name, problem, givenUp, lost = 0, deadLetters = 0 } of 'error' in listed
    ? []
    : listed.queues) {
    if (!hub.access.allows(principal, 'describe', 'group', name)) continue;
    const link = pageLink('queues', { queue: name });
    if (problem !== null) yield error('queue-failing', `queue ${name}: ${problem}`, link);
    if (givenUp > 0)
      yield warning(
        'queue-records-given-up',
        `queue ${name}: given-up records that can be sent back: ${givenUp}`,
        link,
      );
    if (deadLetters > 0)
      yield warning(
        'queue-dead-letters',
        `queue ${name}: dead letters of failed jobs: ${deadLetters}. Run "polylog queues redrive ${name}", or "polylog queues dismiss ${name} --dead-letters"`,
        link,
      );
    if (lost > 0)
      yield warning(
        'queue-records-lost',
        `queue ${name}: unfinished records lost to retention or a limit: ${lost}. To clear this, run: polylog queues dismiss ${name}`,
        link,
      );
  }
}

function* stalledTransactions({ target }: CheckContext): Generator<Problem> {
  const { length } = target.transactions
    .list()
    .filter(
      ({ state, startedAtMs }) =>
        state === 'ongoing' && ageMs(target.hub.clock, startedAtMs) > LONG_TRANSACTION_MS,
    );
  if (length === 0) return;
  const message = `transactions open for more than a minute: ${length}`;
  yield warning('transactions-stalled', message, pageLink('consumers', { tab: 'transactions' }));
}

function error(kind: string, message: string, link: string): Problem {
  return { kind, severity: 'error', message, link };
}

function warning(kind: string, message: string, link: string): Problem {
  return { kind, severity: 'warning', message, link };
}

function pageLink(screen: string, params?: Record<string, string>): string {
  return params === undefined ? `#/${screen}` : `#/${screen}?${new URLSearchParams(params)}`;
}
