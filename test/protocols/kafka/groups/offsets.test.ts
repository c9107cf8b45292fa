// Offset expiry and eviction, using a state table whose writes the test completes.

import { expect, test } from 'vitest';
import { GroupCoordinator } from '../../../../protocols/kafka/groups/coordinator.ts';
import { GroupOffsets } from '../../../../protocols/kafka/groups/offsets.ts';
import { type KafkaOptions, kafkaSettings } from '../../../../protocols/kafka/settings.ts';
import type { Hub, StateRecord, StateTable, StateTableOptions } from '../../../../protocols/port/index.ts';
import { createMemoryBudget } from '../../../../storage/base/memory-budget.ts';
import { SkippingClock } from '../../../helpers/clocks.ts';

const TOPIC_ID = '00000000-0000-0000-0000-000000000001';
const DAY_MS = 86_400_000;
const NO_MEMBER = { memberId: '', groupInstanceId: null, generation: -1, version: 8, owner: '' };
const FIRST_JOIN = {
  memberId: '',
  newMemberId: 'm1',
  groupInstanceId: null,
  clientId: '',
  owner: '',
  protocolType: 'consumer',
  protocols: [{ name: 'range', metadata: Buffer.alloc(0) }],
  sessionTimeoutMs: 10_000,
  rebalanceTimeoutMs: 10_000,
  requiresKnownMemberId: true,
  supportsSkippingAssignment: false,
};

class HeldTable implements StateTable {
  readonly epochOf = () => 0;
  readonly confirm = async () => true;
  readonly topic = '__consumer_offsets';
  readonly partitions = 1;
  readonly held: (() => void)[] = [];
  holds = false;
  readonly #options: StateTableOptions;

  constructor(options: StateTableOptions) {
    this.#options = options;
  }

  partitionOf(): number {
    return 0;
  }

  stateOf(): 'serving' {
    return 'serving';
  }

  read(): never {
    throw new Error('not implemented');
  }

  scan(): never {
    throw new Error('not implemented');
  }

  write(partition: number, records: readonly StateRecord[]): Promise<undefined> {
    return new Promise((resolve) => {
      const apply = (): void => {
        for (const { key, value } of records) this.#options.apply(partition, key, value, 0, 0);
        resolve(undefined);
      };
      if (this.holds) this.held.push(apply);
      else apply();
    });
  }
}

async function openOffsets(options: KafkaOptions = { offsetsRetentionMs: DAY_MS }) {
  const clock = new SkippingClock();
  let table: HeldTable | undefined;
  const hub = {
    cluster: {},
    access: { enforced: false },
    clock,
    random: { uuid: () => 'uuid', below: () => 0 },
    log: { debug() {}, info() {}, warn() {}, error() {} },
    topics: {
      list: () => [],
      get: () => ({ topicId: TOPIC_ID }),
      partition: () => ({}),
      onChange: () => () => {},
    },
    stateTable: async (options: StateTableOptions) => {
      table = new HeldTable(options);
      return table;
    },
    memory: createMemoryBudget(clock),
  } as unknown as Hub;
  const settings = kafkaSettings(options);
  const groups = await GroupCoordinator.open(hub, settings.groups);
  const offsets = new GroupOffsets(hub, groups, settings.offsets);
  return { clock, groups, offsets, table: table! };
}

test('offset expiry stops when a member joins', async () => {
  const { clock, groups, offsets, table } = await openOffsets();
  const items = ['a', 'b'].map((topic) => ({ topic, partition: 0, offset: 1, leaderEpoch: 0, metadata: '' }));
  expect(await offsets.commit('g', NO_MEMBER, items)).toEqual([0, 0]);
  table.holds = true;
  clock.skip(2 * DAY_MS);
  expect(table.held).toHaveLength(1);
  await groups.join('g', FIRST_JOIN);
  table.holds = false;
  table.held.pop()?.();
  // This write is ordered after any writes of the expiry check.
  await offsets.commit('other', NO_MEMBER, items);
  const kept = [...(groups.store.get('g')?.offsets.keys() ?? [])];
  expect(kept).toEqual(['b']);
  groups.close();
  offsets.close();
});

test('the owner with the most old groups loses one, but never to an owner at its own limit', async () => {
  const { clock, groups, offsets } = await openOffsets({ groupsMax: 6, groupsPerClientMax: 3 });
  const items = [{ topic: 'a', partition: 0, offset: 1, leaderEpoch: 0, metadata: '' }];
  const commit = async (group: string) =>
    (await offsets.commit(group, { ...NO_MEMBER, owner: group[0] }, items))[0];
  for (const group of ['a1', 'b1', 'b2']) {
    await commit(group);
    clock.skewMs += 1000;
  }
  clock.skewMs = 8 * DAY_MS;
  for (const group of ['c1', 'c2', 'c3']) expect(await commit(group)).toBe(0);
  expect(await commit('c4')).not.toBe(0);
  expect(await commit('d1')).toBe(0);
  const names = () => groups.store.entries().map(({ groupId }) => groupId);
  await expect.poll(names).toEqual(['a1', 'b2', 'c1', 'c2', 'c3', 'd1']);
  groups.close();
  offsets.close();
});
