// One caller's request: it sends or finds a command, and then collects its outcomes.

import { ownerOf, resourceOwner } from '../../../protocols/access/owners.ts';
import { deviceTopicsOf } from '../../../protocols/mapping/device-topics.ts';
import { getsReceipts } from '../../../protocols/mapping/receipts.ts';
import type { Partition, Principal } from '../../../protocols/port/index.ts';
import { auditDenial } from '../http/access.ts';
import { type Confirmed, requireConfirmed } from '../http/confirmed.ts';
import { AdminError } from '../http/errors.ts';
import { refreshMetadata } from '../http/nodes.ts';
import type { RequestLimits } from '../http/request-limits.ts';
import type { AdminTarget } from '../http/target.ts';
import { chargeWrite } from '../http/write-quota.ts';
import { requireMessaging } from '../mqtt/mqtt-admin.ts';
import { takePayload } from '../mqtt/publish.ts';
import { partitionsOf, requirePlainFilter } from '../records/mqtt-topic.ts';
import { filtersOf, isGroup, requireCommandTopic, storageOf } from './addresses.ts';
import { newCommandId } from './command-id.ts';
import type { CommandWriter } from './command-writer.ts';
import { countExpired } from './expired.ts';
import { findCommand } from './find-command.ts';
import { LogScanner, requireCurrent } from './log-scan.ts';
import { countErasedAndRemoved, countLateMembers, isErasedFor } from './missed.ts';
import { ReceiptReader, receiptsPartition } from './receipt-reader.ts';
import {
  type Address,
  isDevice,
  mayFollow,
  maySend,
  readsReceipts,
  recipientsOf,
  removedSince,
  unknownTarget,
} from './recipients.ts';
import { type CommandStatus, MISSING_DEFAULT, type NewCommandBody } from './schemas.ts';
import { arrivalMsOf, type StoredCommand } from './stored-command.ts';
import { Tally } from './tally.ts';

type Destination = Pick<NewCommandBody, 'to' | 'subtopic'>;

interface Followed {
  readonly command: StoredCommand;
  readonly to: string;
  /** Known only for a command that this request has stored. */
  readonly recipients?: readonly string[];
  readonly receiptsStart?: { readonly partition: Partition; readonly offset: number } | undefined;
}

export class CommandRequest {
  readonly #target: AdminTarget;
  readonly #limits: RequestLimits;
  readonly #principal: Principal;
  readonly #scanner: LogScanner;
  readonly #cancellation = new AbortController();
  readonly #releases: (() => void)[];

  /** @throws AdminError `too_many_requests` */
  constructor(target: AdminTarget, limits: RequestLimits, principal: Principal) {
    this.#target = target;
    this.#limits = limits;
    this.#principal = principal;
    this.#scanner = new LogScanner(target.hub, resourceOwner(target.hub.access, principal));
    this.#releases = [limits.commands.acquire(principal)];
  }

  /** Ends the searches and the wait. A command that is being stored is not affected. */
  cancel(): void {
    this.#scanner.cancel();
    this.#cancellation.abort();
  }

  release(): void {
    for (const release of this.#releases) release();
  }

  /** Checks a command's target as `send` does, and sends nothing. */
  async count({ to, subtopic }: Destination): Promise<{ mqttTopic: string; devices: number }> {
    const address = await this.#addressOf({ to, subtopic });
    const recipients = await this.#requireRecipients({ to, subtopic }, address);
    return { mqttTopic: address.mqttTopic, devices: recipients.length };
  }

  async send(
    writer: CommandWriter,
    body: NewCommandBody,
    query: Confirmed,
  ): Promise<Followed & { isDuplicate: boolean }> {
    const [{ hub }, principal] = [this.#target, this.#principal];
    const { to, expirySeconds, id = newCommandId(hub.clock.now()) } = body;
    const payload = takePayload(body);
    const address = await this.#addressOf(body);
    const { mqttTopic } = address;
    if (hub.settings.receiptsTopic === undefined || !getsReceipts(hub.settings, mqttTopic))
      throw new AdminError('conflict', `messages to ${mqttTopic} get no receipts`, {
        hint: 'set mqtt.receipts_topic, and include the topic in any mqtt.receipts_for',
      });
    const bytes = mqttTopic.length + id.length + payload.length;
    chargeWrite(hub.quotas, principal, bytes, 1);
    const recipients = await this.#requireRecipients(body, address);
    await requireConfirmed(query, () => recipients.length);
    const partition = receiptsPartition(hub, id);
    const receiptsStart = partition?.hasKnownEnd ? { partition, offset: partition.highWatermark } : undefined;
    const written = await writer.write({ principal, id, mqttTopic, payload, expirySeconds });
    if (written.isDuplicate) return { ...written, to };
    hub.quotas.noteWrite(principal, '', bytes);
    return { ...written, to, recipients, receiptsStart };
  }

  /** A command that the caller may not follow counts as missing. */
  async find(
    id: string,
    { to, mqttTopic }: Partial<Record<'to' | 'mqttTopic', string | undefined>>,
  ): Promise<Followed> {
    const [target, principal, scanner] = [this.#target, this.#principal, this.#scanner];
    const { hub } = target;
    const { records } = requireMessaging(target);
    await refreshMetadata(hub);
    const filters = mqttTopic === undefined ? filtersOf(hub, to) : [mqttTopic];
    for (const filter of filters)
      requirePlainFilter(hub, filter, mqttTopic === undefined ? 'to' : 'mqttTopic');
    const partitions = partitionsOf(hub, filters);
    await requireCurrent(hub, partitions);
    const command = await findCommand(scanner, {
      id,
      sender: ownerOf(hub.access, principal),
      partitions,
      records,
      query: hub.topicIndex.query(filters, { onlyRequests: true, owner: scanner.owner }),
      accepts(candidate) {
        const name = deviceTopicsOf(hub.settings).targetOf(candidate.mqttTopic);
        if (name === undefined || name !== (to ?? name)) return false;
        return (
          candidate.mqttTopic === (mqttTopic ?? candidate.mqttTopic) && mayFollow(hub, principal, candidate)
        );
      },
    });
    if (command === undefined && scanner.isExhausted)
      throw new AdminError(
        'limit_reached',
        `the search for the ID "${id}" reached its limit, so an older command may have it`,
        {
          field: 'id',
          hint:
            (to ?? mqttTopic) === undefined
              ? 'name its device or group to search further'
              : 'its receipts have the ID as their key in the receipts topic',
        },
      );
    if (command === undefined)
      throw new AdminError('not_found', `no command that ${principal.name} may see has the ID "${id}"`, {
        field: 'id',
        hint: this.#lossHint(partitions, to ?? deviceTopicsOf(hub.settings).targetOf(mqttTopic ?? '')),
      });
    const found = { command, to: deviceTopicsOf(hub.settings).targetOf(command.mqttTopic)! };
    this.#admitGroup(found.to);
    return found;
  }

  async status(
    { command, to, recipients, receiptsStart }: Followed,
    { waitMs = 0, missingMax = MISSING_DEFAULT }: Pick<NewCommandBody, 'waitMs' | 'missingMax'>,
  ): Promise<CommandStatus> {
    const [{ hub }, principal, scanner] = [this.#target, this.#principal, this.#scanner];
    const arrivalMs = arrivalMsOf(hub, command);
    const members = recipients ?? (await recipientsOf(hub, scanner.owner, to, command, arrivalMs));
    const removed = recipients === undefined ? removedSince(hub, to, arrivalMs) : [];
    const tally = new Tally(command, members.concat(removed));
    const reader = new ReceiptReader(hub, scanner, command, tally, receiptsStart);
    const inquiry = { target: this.#target, command, to, tally, reader, signal: this.#cancellation.signal };
    // The caller must not wait for a removed or erased device.
    const isGone = (name: string): boolean =>
      hub.users.devices.removed.has(name) || isErasedFor(this.#target, name, command);
    for (const readMs of waitMs > 0 && (removed.length > 0 || members.some(isGone))
      ? [0, waitMs]
      : [waitMs]) {
      await reader.read(readMs, inquiry.signal);
      await countErasedAndRemoved(inquiry, removed);
    }
    // No member is late for a command that this request has only just stored.
    if (recipients === undefined || waitMs > 0) await countLateMembers(inquiry);
    const expiresAtMs = await countExpired(inquiry);
    // The rules may have changed during the wait.
    if (!mayFollow(hub, principal, command))
      throw auditDenial(hub.access, principal, 'write', 'mqtt', command.mqttTopic);
    const {
      arrivalStamp: _stamp,
      sender: _sender,
      isExemptFromLifetime: _exempt,
      isRetained: _retained,
      ...fields
    } = command;
    return {
      ...fields,
      expiresAtMs,
      to,
      state: tally.state,
      counts: tally.counts,
      receipt: isGroup(to) ? null : (tally.latest ?? null),
      missing: tally.missing(missingMax),
      partial: reader.isPartial,
    };
  }

  async #addressOf({ to, subtopic }: Destination): Promise<Address> {
    const [{ hub }, principal] = [this.#target, this.#principal];
    await refreshMetadata(hub);
    const mqttTopic = requireCommandTopic(hub, to, subtopic);
    const address = { mqttTopic, topic: storageOf(this.#target, mqttTopic, principal).topic };
    if (!maySend(hub, principal, address))
      throw auditDenial(hub.access, principal, 'write', 'mqtt', mqttTopic);
    this.#admitGroup(to);
    return address;
  }

  async #requireRecipients({ to, subtopic }: Destination, address: Address): Promise<string[]> {
    const [target, { owner }] = [this.#target, this.#scanner];
    const recipients = await recipientsOf(target.hub, owner, to, address);
    if (isGroup(to) ? recipients.length === 0 : !(await isDevice(target, to)))
      throw await unknownTarget(target, this.#principal, owner, to, subtopic);
    return recipients;
  }

  /** Why a command that was sent may not be in the log. */
  #lossHint(partitions: readonly Partition[], to: string | undefined): string | undefined {
    const { hub, erasures } = this.#target;
    if (to !== undefined && erasures?.get(to) !== undefined && readsReceipts(hub, this.#principal))
      return "the device's erasure may have deleted it";
    return partitions.some(({ logStartOffset }) => logStartOffset > 0)
      ? 'retention may have deleted it'
      : undefined;
  }

  #admitGroup(to: string): void {
    if (isGroup(to)) this.#releases.push(this.#limits.groupCommands.acquire(this.#principal));
  }
}
