// Stores a command unless the log already has it. The leader of the command's partition searches its committed log and
// appends in one leader epoch, so no other node can store the command in between.
import { ownerOf, resourceOwner } from '../../../protocols/access/owners.ts';
import type { Partition, Principal, RecordCursor, TopicView } from '../../../protocols/port/index.ts';
import { nextAdvance } from '../../../protocols/records/advances.ts';
import { KeyedMutex } from '../../../storage/base/keyed-mutex.ts';
import { requireAccess } from '../http/access.ts';
import { AdminError, type ErrorBody, errorBody } from '../http/errors.ts';
import { refreshMetadata } from '../http/nodes.ts';
import type { AdminTarget } from '../http/target.ts';
import { requireMessaging } from '../mqtt/mqtt-admin.ts';
import { publishError } from '../mqtt/publish.ts';
import { topicError } from '../topics/errors.ts';
import { storageOf } from './addresses.ts';
import { LogScanner, requireCurrent } from './log-scan.ts';
import { digestOf, RecentCommands } from './recent-commands.ts';
import { RECEIPT_PROPERTY, type StoredCommand } from './stored-command.ts';

export interface NewCommand {
  readonly principal: Principal;
  readonly id: string;
  readonly mqttTopic: string;
  readonly payload: Buffer;
  readonly expirySeconds: number | undefined;
}

export interface Written {
  readonly command: StoredCommand;
  readonly isDuplicate: boolean;
}

/** The request to another node. */
interface ForwardedCommand extends NewCommand {
  readonly isSecured: boolean;
}

const WRITE_METHOD = 'admin/write-command';
/** A command that has not been appended by then is refused, so that none is stored long after its caller gave up. */
const APPEND_TIMEOUT_MS = 10_000;
const LEADER_TIMEOUT_MS = 25_000;
const RETRY = 'retry with the same id';

export class CommandWriter {
  readonly #target: AdminTarget;
  readonly #recent: RecentCommands;
  /** By MQTT topic. The limits on requests bound its queues. */
  readonly #turns = new KeyedMutex();
  readonly #stopServing: (() => void) | undefined;

  constructor(target: AdminTarget) {
    this.#target = target;
    this.#recent = new RecentCommands(target.hub);
    this.#stopServing = target.hub.cluster.multiNode?.peers.handle(
      WRITE_METHOD,
      (command: ForwardedCommand) => this.#writeForwarded(command),
    );
  }

  close(): void {
    this.#stopServing?.();
  }

  /** @throws AdminError. After a status of 500 or more, the command may be stored. */
  async write(command: NewCommand): Promise<Written> {
    const { cluster, access } = this.#target.hub;
    await this.#ensureTopic(command);
    const { topic, partition } = this.#partitionOf(command).partition;
    const leader = cluster.leaderOf(topic, partition);
    if (cluster.multiNode === undefined || leader === cluster.nodeId) return this.#writeAsLeader(command);
    if (leader < 0) throw notReady(`partition ${topic}:${partition} has no leader now`);
    const result = await cluster.multiNode.peers.request<ForwardedCommand, Written | ErrorBody>(
      leader,
      WRITE_METHOD,
      { ...command, isSecured: access.enforced },
      LEADER_TIMEOUT_MS,
    );
    if (result.failed === 'unknown-method')
      throw notReady(`node ${leader} leads ${topic}:${partition}, and is starting`);
    if (result.failed !== undefined)
      throw notReady(`node ${leader} did not respond, so the command may be stored`);
    const { reply } = result;
    if ('error' in reply) throw new AdminError(reply.error.code, reply.error.message, reply.error);
    return reply;
  }

  async #writeForwarded(command: ForwardedCommand): Promise<Written | ErrorBody> {
    const { access, cluster } = this.#target.hub;
    try {
      // A node without security would let the caller bypass the access rules.
      if (command.isSecured && !access.enforced) throw notReady(`node ${cluster.nodeId} has security off`);
      await refreshMetadata(this.#target.hub);
      return await this.#writeAsLeader(command);
    } catch (error) {
      if (error instanceof AdminError) return errorBody(error);
      throw error;
    }
  }

  async #ensureTopic({ principal, mqttTopic }: NewCommand): Promise<void> {
    const { topics, access } = this.#target.hub;
    const name = storageOf(this.#target, mqttTopic, principal).topic;
    if (topics.get(name) !== undefined) return;
    requireAccess(access, principal, 'create', 'topic', name);
    const created = await topics.ensure(name, principal, ownerOf(access, principal));
    if ('error' in created) throw topicError(created);
  }

  #partitionOf({ principal, mqttTopic }: NewCommand): { topic: TopicView; partition: Partition } {
    const storage = storageOf(this.#target, mqttTopic, principal);
    const topic = this.#target.hub.topics.get(storage.topic);
    const partition = topic?.partitions[storage.partition];
    if (topic === undefined || partition === undefined)
      throw notReady(`topic "${storage.topic}" is being created or deleted`);
    return { topic, partition };
  }

  #writeAsLeader(command: NewCommand): Promise<Written> {
    const { hub } = this.#target;
    const deadlineMs = hub.clock.monotonic() + APPEND_TIMEOUT_MS;
    return this.#turns.enqueue(command.mqttTopic, async () => {
      const { topic, partition } = this.#partitionOf(command);
      const { leaderEpoch } = partition;
      await Promise.all([
        this.#commitTail(partition, deadlineMs),
        requireCurrent(hub, topic.partitions.toSpliced(partition.partition, 1)),
      ]);
      const scanner = new LogScanner(hub, resourceOwner(hub.access, command.principal));
      const { records } = requireMessaging(this.#target);
      const sender = ownerOf(hub.access, command.principal);
      const earlier = await this.#recent.find(scanner, records, topic.partitions, { ...command, sender });
      if (earlier?.payloadDigest === digestOf(command.payload))
        return { command: earlier.command, isDuplicate: true };
      if (earlier !== undefined) throw reusedId(command);
      await partition.reservation;
      if (hub.clock.monotonic() > deadlineMs) throw notReady('the command has waited too long for its turn');
      const stored = await this.#append(command, partition, leaderEpoch);
      const arrivalStamp = await stampOf(scanner, partition, stored);
      return { command: { ...stored, arrivalStamp }, isDuplicate: false };
    });
  }

  /** An earlier attempt may have failed after its append, and can still commit. */
  async #commitTail(partition: Partition, deadlineMs: number): Promise<void> {
    const { clock } = this.#target.hub;
    const name = `${partition.topic}:${partition.partition}`;
    await partition.reopening;
    for (const end = partition.logEndOffset; ;) {
      if (!partition.isLeader) throw notReady(`partition ${name} has no available leader`);
      if (partition.highWatermark >= end) return;
      const remainingMs = deadlineMs - clock.monotonic();
      if (remainingMs <= 0) throw notReady(`partition ${name} cannot commit records now`);
      await nextAdvance(clock, partition, remainingMs);
    }
  }

  async #append(command: NewCommand, partition: Partition, leaderEpoch: number): Promise<StoredCommand> {
    const { principal, id, mqttTopic, payload, expirySeconds } = command;
    const timestampMs = Math.floor(this.#target.hub.clock.now());
    const result = await requireMessaging(this.#target).publisher.publish(principal, {
      topic: mqttTopic,
      payload,
      qos: 1,
      retain: false,
      userProperties: [[RECEIPT_PROPERTY, id]],
      expirySeconds,
      asLeader: { partition, leaderEpoch, timestampMs },
    });
    if (result.refused !== undefined) throw publishError(result);
    const expiresAtMs = expirySeconds === undefined ? null : timestampMs + expirySeconds * 1000;
    const { topic, offset } = result;
    return {
      id,
      sender: ownerOf(this.#target.hub.access, principal),
      mqttTopic,
      topic,
      partition: result.partition,
      offset,
      timestampMs,
      expiresAtMs,
      arrivalStamp: 0,
    };
  }
}

/** The lifetime counts from this stamp. Returns 0 if the record cannot be read, which must not fail a stored command. */
async function stampOf(
  scanner: LogScanner,
  partition: Partition,
  { id, offset }: StoredCommand,
): Promise<number> {
  let stamp = 0;
  const visit = (cursor: RecordCursor): boolean => {
    if (cursor.offset === offset) stamp = cursor.arrivalStamp;
    return cursor.offset >= offset;
  };
  scanner.allow(Number.POSITIVE_INFINITY);
  await scanner
    .scan(partition, offset, offset + 1, { needle: Buffer.from(id), query: undefined, visit })
    .catch(() => undefined);
  return stamp;
}

function notReady(message: string): AdminError {
  return new AdminError('not_ready', message, { hint: RETRY });
}

function reusedId({ id, mqttTopic }: NewCommand): AdminError {
  return new AdminError(
    'conflict',
    `a recent command to ${mqttTopic} has the ID "${id}" and another payload`,
    {
      field: 'id',
      hint: 'give each command its own ID',
    },
  );
}
