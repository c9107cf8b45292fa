// Finds the devices that have stored messages, which a new customer would see.
import type { Hub, Partition } from '../../../protocols/port/index.ts';
import type { DeviceFilters } from '../../hub/erasures/device-filters.ts';
import { LogScanner, requireCurrent } from '../commands/log-scan.ts';
import { AdminError } from '../http/errors.ts';
import type { AdminTarget } from '../http/target.ts';
import { partitionsOf } from '../records/mqtt-topic.ts';
import { delayedOfDevices } from './delayed.ts';
import { type HistoryScope, historyFilters } from './history-filters.ts';

const SEARCH_MS_MAX = 60_000;
/** After this many bytes, the search leaves out the devices that it has found. */
const STEP_BYTES = 1024 * 1024;

/** The first kind of message that was found. `unknown` means that the search was incomplete. */
export type History = 'records' | 'retained' | 'delayed' | 'unknown';

/** Leaves out the devices that have no history. A waiting command is a record. */
export async function findHistory(
  target: Pick<AdminTarget, 'hub' | 'messaging'>,
  owner: string,
  names: readonly string[],
  scope: HistoryScope,
): Promise<Map<string, History>> {
  const { hub, messaging } = target;
  const histories = new Map<string, History>();
  const filters = historyFilters(hub, names, scope);
  if (filters.of(names).length === 0) return histories;
  // A delayed message that falls due meanwhile becomes a record, so the log comes last.
  const delayed = await delayedOfDevices(target, { names, action: scope });
  const retained = await messaging?.devices.retainedTopics(filters.of(names));
  if (delayed === undefined || retained === undefined) return new Map(names.map((name) => [name, 'unknown']));
  for (const [index, name] of names.entries()) if (delayed[index]! > 0) histories.set(name, 'delayed');
  for (const name of retained.flatMap((topic) => filters.devicesOf(topic))) histories.set(name, 'retained');
  const { found, doubtful } = await findRecorded(
    hub,
    owner,
    names.filter((name) => !histories.has(name)),
    filters,
  );
  for (const name of found) histories.set(name, 'records');
  for (const name of doubtful) histories.set(name, 'unknown');
  return histories;
}

/** Returns the devices that have a record, and those for which the search could not rule one out. */
async function findRecorded(
  hub: Hub,
  owner: string,
  names: readonly string[],
  filters: DeviceFilters,
): Promise<{ readonly found: string[]; readonly doubtful: string[] }> {
  const remaining = new Set(names);
  const scanner = new LogScanner(hub, owner);
  const doubtful = new Set<string>();

  async function search(log: Partition, candidates: readonly string[]): Promise<boolean> {
    await requireCurrent(hub, [log]);
    const end = log.highWatermark;
    for (let offset = log.logStartOffset; offset < end;) {
      const wanted = filters.of(candidates.filter((name) => remaining.has(name)));
      if (wanted.length === 0) break;
      scanner.allow(STEP_BYTES);
      if (scanner.isExhausted) return false;
      const reached = await scanner.scan(log, offset, end, {
        needle: Buffer.alloc(0),
        query: hub.topicIndex.query(wanted, { owner, withAborted: true }),
        visit(cursor) {
          const { messageTopic } = hub.mapping.topicOf(cursor, log.topic, log.partition);
          for (const name of filters.devicesOf(messageTopic)) remaining.delete(name);
          return remaining.size === 0;
        },
      });
      if (reached <= offset) return false;
      offset = reached;
    }
    return true;
  }

  const candidatesByLog = new Map<Partition, string[]>();
  for (const name of names)
    for (const log of partitionsOf(hub, filters.of([name]))) candidatesByLog.getOrInsert(log, []).push(name);
  const deadline = hub.clock.setTimer(SEARCH_MS_MAX, () => scanner.cancel());
  try {
    for (const [log, candidates] of candidatesByLog) {
      const isComplete = await search(log, candidates).catch((error: unknown) => {
        if (error instanceof AdminError) return false;
        throw error;
      });
      if (!isComplete) for (const name of candidates) doubtful.add(name);
    }
  } finally {
    deadline.cancel();
  }
  return {
    found: names.filter((name) => !remaining.has(name)),
    doubtful: [...doubtful].filter((name) => remaining.has(name)),
  };
}
