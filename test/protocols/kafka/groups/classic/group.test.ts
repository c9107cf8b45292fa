// The classic group state machine.

import { fc, test as property } from '@fast-check/vitest';
import { describe, expect, test } from 'vitest';
import { ERROR_CODES } from '../../../../../protocols/kafka/error-codes.ts';
import { createGroup, estimateGroupBytes } from '../../../../../protocols/kafka/groups/classic/group.ts';
import { applyGroupRecord, applyGroupTombstone } from '../../../../../protocols/kafka/groups/classic/sync.ts';
import { GroupSimulation } from './group-simulation.ts';

const { NONE, UNKNOWN_MEMBER_ID, ILLEGAL_GENERATION, REBALANCE_IN_PROGRESS } = ERROR_CODES;

describe('the initial rebalance', () => {
  test('waits for the initial delay and sends the member list only to the leader', () => {
    const simulation = new GroupSimulation();
    const first = simulation.join();
    const second = simulation.join('', { protocols: { range: 'other' } });
    expect(simulation.joins.size).toBe(0);
    simulation.pass(6_000);
    const leader = simulation.joinResult(first);
    expect(leader).toMatchObject({ errorCode: NONE, generation: 1, leaderId: 'm1', protocolName: 'range' });
    expect(leader.members.map(({ memberId, metadata }) => [memberId, `${metadata}`])).toEqual([
      ['m1', 'topics'],
      ['m2', 'other'],
    ]);
    expect(simulation.joinResult(second)).toMatchObject({ memberId: 'm2', leaderId: 'm1', members: [] });
    expect(simulation.group.state).toBe('completing-rebalance');
  });

  test('is extended by new members, up to the rebalance timeout', () => {
    const simulation = new GroupSimulation();
    const first = simulation.join('', { rebalanceTimeoutMs: 7_000 });
    simulation.pass(2_999);
    simulation.join('', { rebalanceTimeoutMs: 7_000 });
    simulation.pass(2_999);
    expect(simulation.joins.has(first)).toBe(false);
    simulation.join('', { rebalanceTimeoutMs: 7_000 });
    simulation.pass(1_002);
    expect(simulation.joinResult(first).members).toHaveLength(3);
  });

  test('returns assignments only once they are durable', () => {
    const simulation = new GroupSimulation();
    simulation.join();
    simulation.join();
    simulation.pass(6_000);
    simulation.holdsRecords = true;
    const follower = simulation.sync('m2', 1);
    const leader = simulation.sync('m1', 1, { m1: 'a', m2: 'b' });
    expect([leader, follower].map((ticket) => simulation.assignmentTo(ticket))).toEqual(['waits', 'waits']);
    simulation.settleRecord();
    expect([leader, follower].map((ticket) => simulation.assignmentTo(ticket))).toEqual(['a', 'b']);
    expect(simulation.syncs.get(leader)).toMatchObject({ protocolType: 'consumer', protocolName: 'range' });
    expect(simulation.group.state).toBe('stable');
  });

  test('starts over when the assignment cannot be written', () => {
    const simulation = new GroupSimulation();
    simulation.join();
    simulation.pass(3_000);
    simulation.holdsRecords = true;
    const leader = simulation.sync('m1', 1, { m1: 'a' });
    simulation.settleRecord(ERROR_CODES.COORDINATOR_NOT_AVAILABLE);
    expect(simulation.assignmentTo(leader)).toBe(`${ERROR_CODES.COORDINATOR_NOT_AVAILABLE}`);
    expect(simulation.group.state).toBe('preparing-rebalance');
  });

  test('gives an empty assignment to a member that the leader omitted', () => {
    const simulation = new GroupSimulation();
    simulation.join();
    simulation.join();
    simulation.pass(6_000);
    simulation.sync('m1', 1, { m1: 'a', stranger: 'x' });
    expect(simulation.assignmentTo(simulation.sync('m2', 1))).toBe('');
  });
});

describe('member ids (KIP-394)', () => {
  const requested = { requiresKnownMemberId: true };

  test('a new member is issued an id and joins with it', () => {
    const simulation = new GroupSimulation();
    const response = simulation.joinResult(simulation.join('', requested));
    expect(response).toMatchObject({ errorCode: ERROR_CODES.MEMBER_ID_REQUIRED, memberId: 'm1' });
    const joined = simulation.join('m1', requested);
    simulation.pass(3_000);
    expect(simulation.joinResult(joined)).toMatchObject({ errorCode: NONE, memberId: 'm1', generation: 1 });
  });

  test('an unused id expires after the session timeout', () => {
    const simulation = new GroupSimulation();
    simulation.join('', requested);
    simulation.pass(9_999);
    expect(simulation.group.pendingMembers.size).toBe(1);
    simulation.pass(1);
    expect(simulation.group).toMatchObject({ state: 'empty', pendingMembers: new Set() });
    expect(simulation.joinResult(simulation.join('m1', requested)).errorCode).toBe(UNKNOWN_MEMBER_ID);
  });

  test('a rebalance waits for a pending member until it expires', () => {
    const simulation = GroupSimulation.stable(1);
    simulation.join('', requested);
    const again = simulation.join('m1');
    expect(simulation.joins.has(again)).toBe(false);
    simulation.pass(10_000);
    expect(simulation.joinResult(again).generation).toBe(2);
  });

  test('a pending member leaves without a rebalance', () => {
    const simulation = GroupSimulation.stable(1);
    const { memberId } = simulation.joinResult(simulation.join('', requested));
    expect(simulation.leave(memberId)).toEqual([NONE]);
    expect(simulation.group).toMatchObject({ state: 'stable', generation: 1 });
  });

  test('pending members count towards the size limit', () => {
    const simulation = GroupSimulation.stable(3);
    simulation.join('', requested);
    simulation.join('', requested);
    expect(simulation.joinResult(simulation.join('', requested)).errorCode).toBe(
      ERROR_CODES.GROUP_MAX_SIZE_REACHED,
    );
    const known = simulation.join('m2', { protocols: { range: 'changed' } });
    expect(simulation.joins.has(known)).toBe(false);
  });
});

describe('checks', () => {
  test('run in the order member, generation, group state', () => {
    const simulation = GroupSimulation.stable(2);
    simulation.join();
    expect(simulation.group.state).toBe('preparing-rebalance');
    expect(simulation.heartbeat('stranger', 9)).toBe(UNKNOWN_MEMBER_ID);
    expect(simulation.heartbeat('m1', 9)).toBe(ILLEGAL_GENERATION);
    expect(simulation.heartbeat('m1', 1)).toBe(REBALANCE_IN_PROGRESS);
    expect(simulation.assignmentTo(simulation.sync('stranger', 9))).toBe(`${UNKNOWN_MEMBER_ID}`);
    expect(simulation.assignmentTo(simulation.sync('m1', 9))).toBe(`${ILLEGAL_GENERATION}`);
    expect(simulation.assignmentTo(simulation.sync('m1', 1))).toBe(`${REBALANCE_IN_PROGRESS}`);
  });

  test('require the same protocol type and a common protocol', () => {
    const simulation = GroupSimulation.stable(1);
    const rejected = [{ protocolType: 'connect' }, { protocols: { sticky: '' } }, { protocols: {} }];
    const codes = rejected.map((options) => simulation.joinResult(simulation.join('', options)).errorCode);
    expect(codes).toEqual(Array(3).fill(ERROR_CODES.INCONSISTENT_GROUP_PROTOCOL));
    expect(simulation.group.state).toBe('stable');
  });

  test('an empty group accepts any non-empty protocol type', () => {
    const simulation = new GroupSimulation();
    expect(simulation.joinResult(simulation.join('', { protocolType: '' })).errorCode).toBe(
      ERROR_CODES.INCONSISTENT_GROUP_PROTOCOL,
    );
    const joined = simulation.join('', { protocolType: 'connect', protocols: { compatible: '' } });
    simulation.pass(3_000);
    expect(simulation.joinResult(joined)).toMatchObject({
      protocolType: 'connect',
      protocolName: 'compatible',
    });
  });

  test('the common protocol with the most votes is selected', () => {
    const simulation = new GroupSimulation();
    const first = simulation.join('', { protocols: { only: '', sticky: '', range: '' } });
    simulation.join('', { protocols: { range: '', sticky: '' } });
    simulation.join('', { protocols: { range: '', sticky: '' } });
    simulation.pass(9_000);
    expect(simulation.joinResult(first).protocolName).toBe('range');
  });

  test('SyncGroup with the wrong protocol is rejected (KIP-559)', () => {
    const simulation = new GroupSimulation();
    simulation.join();
    simulation.pass(3_000);
    const rejected = `${ERROR_CODES.INCONSISTENT_GROUP_PROTOCOL}`;
    const sync = (protocol: object): string =>
      simulation.assignmentTo(simulation.sync('m1', 1, { m1: 'a' }, protocol));
    expect(sync({ protocolName: 'sticky' })).toBe(rejected);
    expect(sync({ protocolType: 'connect' })).toBe(rejected);
    expect(sync({ protocolType: 'consumer', protocolName: 'range' })).toBe('a');
  });
});

describe('later rebalances', () => {
  test('heartbeats signal a rebalance for a new member, while commits still succeed', () => {
    const simulation = GroupSimulation.stable(2);
    const third = simulation.join();
    expect(simulation.heartbeat('m1', 1)).toBe(REBALANCE_IN_PROGRESS);
    expect(simulation.commit({ memberId: 'm1', generation: 1 })).toBe(NONE);
    simulation.join('m1');
    simulation.join('m2');
    expect(simulation.joinResult(third)).toMatchObject({ generation: 2, leaderId: 'm1' });
    expect(simulation.commit({ memberId: 'm1', generation: 2 })).toBe(REBALANCE_IN_PROGRESS);
    expect(simulation.heartbeat('m1', 2)).toBe(NONE);
  });

  test('members that do not rejoin in the rebalance timeout are dropped', () => {
    const simulation = GroupSimulation.stable(2);
    const third = simulation.join('', { sessionTimeoutMs: 300_000 });
    simulation.join('m1', { sessionTimeoutMs: 300_000 });
    for (let passed = 0; passed < 60_000; passed += 5_000) {
      simulation.heartbeat('m2', 1);
      simulation.pass(5_000);
    }
    expect(simulation.joinResult(third).generation).toBe(2);
    expect([...simulation.group.members.keys()]).toEqual(['m1', 'm3']);
  });

  test('a member without heartbeat is dropped after its session timeout, and the rest rejoin', () => {
    const simulation = GroupSimulation.stable(2);
    simulation.pass(9_999);
    expect(simulation.heartbeat('m1', 1)).toBe(NONE);
    simulation.pass(1);
    expect(simulation.heartbeat('m1', 1)).toBe(REBALANCE_IN_PROGRESS);
    expect(simulation.heartbeat('m2', 1)).toBe(UNKNOWN_MEMBER_ID);
    expect(simulation.joinResult(simulation.join('m1'))).toMatchObject({ generation: 2, leaderId: 'm1' });
  });

  test('an interrupted SyncGroup gets REBALANCE_IN_PROGRESS', () => {
    const simulation = new GroupSimulation();
    simulation.join();
    simulation.join();
    simulation.pass(6_000);
    const waiting = simulation.sync('m2', 1);
    simulation.join();
    expect(simulation.assignmentTo(waiting)).toBe(`${REBALANCE_IN_PROGRESS}`);
  });

  test('an assignment written for a superseded generation is ignored', () => {
    const simulation = new GroupSimulation();
    simulation.join();
    simulation.pass(3_000);
    simulation.holdsRecords = true;
    const leader = simulation.sync('m1', 1, { m1: 'a' });
    simulation.join();
    expect(simulation.assignmentTo(leader)).toBe(`${REBALANCE_IN_PROGRESS}`);
    simulation.settleRecord();
    expect(simulation.group.state).toBe('preparing-rebalance');
  });

  test('a member that does not sync in time is removed', () => {
    const simulation = new GroupSimulation();
    simulation.join();
    simulation.join();
    simulation.pass(6_000);
    const leader = simulation.sync('m1', 1, { m1: 'a', m2: 'b' });
    expect(simulation.assignmentTo(leader)).toBe('a');
    for (let passed = 0; passed < 60_000; passed += 5_000) {
      simulation.heartbeat('m1', 1);
      simulation.heartbeat('m2', 1);
      simulation.pass(5_000);
    }
    expect(simulation.heartbeat('m2', 1)).toBe(UNKNOWN_MEMBER_ID);
  });

  test('an unchanged rejoin triggers a rebalance only for the leader', () => {
    const simulation = GroupSimulation.stable(2);
    expect(simulation.joinResult(simulation.join('m2'))).toMatchObject({ generation: 1, members: [] });
    expect(simulation.group.state).toBe('stable');
    simulation.join('m1');
    expect(simulation.group.state).toBe('preparing-rebalance');
  });

  test('a leader that rejoins during the sync phase gets the same result again', () => {
    const simulation = new GroupSimulation();
    simulation.join();
    simulation.pass(3_000);
    const again = simulation.joinResult(simulation.join('m1'));
    expect(again).toMatchObject({ generation: 1, leaderId: 'm1' });
    expect(again.members).toHaveLength(1);
  });

  test('duplicate JoinGroup requests each get one response', () => {
    const simulation = GroupSimulation.stable(2);
    const first = simulation.join('m1');
    const second = simulation.join('m1');
    simulation.join('m2');
    expect(simulation.joinResult(first).errorCode).toBe(REBALANCE_IN_PROGRESS);
    expect(simulation.joinResult(second)).toMatchObject({ errorCode: NONE, generation: 2 });
  });
});

describe('leaving', () => {
  test('the last leave bumps the generation and persists the empty group', () => {
    const simulation = GroupSimulation.stable(1);
    simulation.holdsRecords = true;
    expect(simulation.leave('m1')).toEqual([NONE]);
    expect(simulation.group).toMatchObject({ state: 'empty', generation: 2, leaderId: null });
    expect(simulation.records[0]?.record).toMatchObject({ generation: 2, members: [] });
  });

  test('a batched leave causes one rebalance and returns a code per member', () => {
    const simulation = GroupSimulation.stable(3);
    expect(simulation.leave('m1', 'stranger', 'm2')).toEqual([NONE, UNKNOWN_MEMBER_ID, NONE]);
    expect(simulation.joinResult(simulation.join('m3'))).toMatchObject({ generation: 2, leaderId: 'm3' });
  });

  test('fails the pending join of the member', () => {
    const simulation = GroupSimulation.stable(2);
    const waiting = simulation.join('m1');
    simulation.leave('m1');
    expect(simulation.joinResult(waiting).errorCode).toBe(UNKNOWN_MEMBER_ID);
  });

  test('a commit without a generation requires an empty group', () => {
    const simulation = GroupSimulation.stable(1);
    expect(simulation.commit({})).toBe(UNKNOWN_MEMBER_ID);
    expect(simulation.commit({ memberId: 'm1', generation: 2 })).toBe(ILLEGAL_GENERATION);
    simulation.leave('m1');
    expect(simulation.commit({})).toBe(NONE);
    expect(simulation.commit({ memberId: 'm1', generation: 2 })).toBe(UNKNOWN_MEMBER_ID);
  });
});

describe('static members (KIP-345)', () => {
  const one = { groupInstanceId: 'one' };
  const two = { groupInstanceId: 'two' };

  function stableStatic(): GroupSimulation {
    const simulation = new GroupSimulation();
    simulation.join('', one);
    simulation.join('', two);
    simulation.pass(6_000);
    simulation.syncAll();
    return simulation;
  }

  test('rejoin a stable group with a new id and no rebalance', () => {
    const simulation = stableStatic();
    const back = simulation.joinResult(simulation.join('', two));
    expect(back).toMatchObject({ errorCode: NONE, memberId: 'm3', generation: 1, leaderId: 'm1' });
    expect(simulation.group.state).toBe('stable');
    expect(simulation.assignmentTo(simulation.sync('m3', 1))).toBe('for m2');
  });

  test('get the new id once it is durable; a failed write changes nothing', () => {
    const simulation = stableStatic();
    simulation.holdsRecords = true;
    const back = simulation.join('', two);
    expect(simulation.joins.has(back)).toBe(false);
    simulation.settleRecord(ERROR_CODES.COORDINATOR_NOT_AVAILABLE);
    expect(simulation.joinResult(back).errorCode).toBe(ERROR_CODES.COORDINATOR_NOT_AVAILABLE);
    expect(simulation.heartbeat('m2', 1, 'two')).toBe(NONE);
  });

  test('keep their new ids when two rejoin concurrently', () => {
    const simulation = stableStatic();
    simulation.holdsRecords = true;
    simulation.join('', one);
    simulation.join('', two);
    simulation.settleRecord();
    simulation.settleRecord();
    expect(simulation.group.staticMembers).toEqual(
      new Map([
        ['one', 'm3'],
        ['two', 'm4'],
      ]),
    );
    expect(simulation.group.leaderId).toBe('m3');
  });

  test('join a rebalance that starts during the write', () => {
    const simulation = stableStatic();
    simulation.holdsRecords = true;
    const back = simulation.join('', two);
    simulation.join();
    simulation.settleRecord();
    simulation.join('m1', one);
    expect(simulation.joinResult(back)).toMatchObject({ errorCode: NONE, generation: 2, memberId: 'm3' });
  });

  test('the old holder is fenced', () => {
    const simulation = stableStatic();
    simulation.join('', two);
    expect(simulation.heartbeat('m2', 1, 'two')).toBe(ERROR_CODES.FENCED_INSTANCE_ID);
    expect(simulation.heartbeat('m2', 1)).toBe(UNKNOWN_MEMBER_ID);
    expect(simulation.commit({ memberId: 'm2', generation: 1, groupInstanceId: 'two' })).toBe(
      ERROR_CODES.FENCED_INSTANCE_ID,
    );
    expect(simulation.leave({ memberId: 'm2', groupInstanceId: 'two' })).toEqual([
      ERROR_CODES.FENCED_INSTANCE_ID,
    ]);
  });

  test('rejoining during the sync phase rebalances and fences the pending request', () => {
    const simulation = new GroupSimulation();
    simulation.join('', one);
    simulation.join('', two);
    simulation.pass(6_000);
    const waiting = simulation.sync('m2', 1);
    simulation.join('', two);
    expect(simulation.assignmentTo(waiting)).toBe(`${ERROR_CODES.FENCED_INSTANCE_ID}`);
    expect(simulation.group.state).toBe('preparing-rebalance');
  });

  test('trigger a rebalance if the selected protocol would change', () => {
    const simulation = new GroupSimulation();
    simulation.join('', { ...one, protocols: { range: '', sticky: '' } });
    simulation.pass(3_000);
    simulation.syncAll();
    simulation.join('', { ...one, protocols: { sticky: '' } });
    expect(simulation.group.protocolName).toBe('sticky');
    expect(simulation.group.generation).toBe(2);
  });

  test('a returning leader gets skipAssignment or the old leader id (KIP-814)', () => {
    const simulation = stableStatic();
    const old = simulation.joinResult(simulation.join('', one));
    expect(old).toMatchObject({ memberId: 'm3', leaderId: 'm1', skipAssignment: false, members: [] });
    const back = simulation.joinResult(simulation.join('', { ...one, supportsSkippingAssignment: true }));
    expect(back).toMatchObject({ memberId: 'm4', leaderId: 'm4', skipAssignment: true });
    expect(back.members.map(({ memberId }) => memberId)).toEqual(['m4', 'm2']);
  });

  test('remain members until their session expires', () => {
    const simulation = stableStatic();
    simulation.join('m1', { ...one, protocols: { range: 'changed' } });
    for (let passed = 0; passed < 60_000; passed += 5_000) {
      simulation.heartbeat('m2', 1, 'two');
      simulation.pass(5_000);
    }
    expect(simulation.group).toMatchObject({ state: 'completing-rebalance', generation: 2 });
    expect([...simulation.group.members.keys()]).toEqual(['m1', 'm2']);
  });

  test('can be removed by instance id', () => {
    const simulation = stableStatic();
    expect(simulation.leave({ memberId: '', groupInstanceId: 'two' })).toEqual([NONE]);
    expect(simulation.leave({ memberId: '', groupInstanceId: 'two' })).toEqual([UNKNOWN_MEMBER_ID]);
    expect(simulation.leave({ memberId: '', groupInstanceId: null })).toEqual([UNKNOWN_MEMBER_ID]);
  });
});

describe('a replayed group', () => {
  test('keeps its generation and assignment without a rebalance', () => {
    const before = GroupSimulation.stable(2);
    before.holdsRecords = true;
    before.join('m1');
    before.join('m2');
    before.syncAll();
    const group = createGroup('g', 0);
    applyGroupRecord(group, before.records[0]!.record, 0);
    const after = new GroupSimulation({}, group);
    expect(after.heartbeat('m1', 2)).toBe(NONE);
    expect(after.assignmentTo(after.sync('m2', 2))).toBe('for m2');
    expect(after.commit({ memberId: 'm2', generation: 2 })).toBe(NONE);
  });

  test('keeps the time at which it became empty', () => {
    const before = GroupSimulation.stable(1);
    before.holdsRecords = true;
    before.leave('m1');
    const { record } = before.records[0]!;
    const group = createGroup('g', record.stateSinceMs + 5_000);
    applyGroupRecord(group, record, record.stateSinceMs + 5_000);
    expect(group).toMatchObject({ state: 'empty', stateSinceMs: before.nowMs });
  });

  test('is reset by a tombstone', () => {
    const group = createGroup('g', 0);
    const member = GroupSimulation.stable(1);
    member.holdsRecords = true;
    member.join('m1');
    member.syncAll();
    const { record } = member.records[0]!;
    applyGroupRecord(group, { ...record, generation: 9 }, 0);
    applyGroupTombstone(group, 0);
    expect(group).toMatchObject({ state: 'empty', generation: 0, isRecorded: false });
    applyGroupRecord(group, { ...record, generation: 1 }, 0);
    expect(group).toMatchObject({ state: 'stable', generation: 1 });
  });
});

const steps = fc.array(
  fc.tuple(
    fc.constantFrom('join', 'rejoin', 'static', 'sync', 'heartbeat', 'leave', 'pass', 'settle', 'fail'),
    fc.nat(6),
  ),
  { maxLength: 60 },
);

property.prop([steps])('every request gets one response, and timeouts empty the group', (list) => {
  const simulation = new GroupSimulation();
  simulation.holdsRecords = true;
  const tickets: number[] = [];
  for (const [step, number] of list) {
    const member = [...simulation.group.members.keys()][number] ?? 'stranger';
    const { generation } = simulation.group;
    if (step === 'join') tickets.push(simulation.join('', { requiresKnownMemberId: number > 3 }));
    else if (step === 'rejoin') tickets.push(simulation.join(member));
    else if (step === 'static') tickets.push(simulation.join('', { groupInstanceId: `s${number}` }));
    else if (step === 'sync') simulation.sync(member, generation, { [member]: 'a' });
    else if (step === 'heartbeat') simulation.heartbeat(member, generation);
    else if (step === 'leave') simulation.leave(member);
    else if (step === 'pass') simulation.pass(number * 2_500);
    else if (simulation.records.length > 0)
      simulation.settleRecord(step === 'fail' ? ERROR_CODES.COORDINATOR_NOT_AVAILABLE : undefined);
    expect(simulation.group.members.has(simulation.group.leaderId ?? '')).toBe(
      simulation.group.members.size > 0,
    );
  }
  simulation.holdsRecords = false;
  while (simulation.records.length > 0) simulation.settleRecord();
  simulation.pass(1_000_000);
  expect(tickets.filter((ticket) => !simulation.joins.has(ticket))).toEqual([]);
  expect(simulation.group).toMatchObject({ state: 'empty', members: new Map(), pendingMembers: new Set() });
});

test('pending members and empty protocols count towards memory', () => {
  const simulation = new GroupSimulation();
  const emptyBytes = estimateGroupBytes(simulation.group);
  simulation.group.pendingMembers.add('given out');
  const withIdBytes = estimateGroupBytes(simulation.group);
  expect(withIdBytes).toBeGreaterThan(emptyBytes);
  simulation.join('', { protocols: { '': '' } });
  const withMemberBytes = estimateGroupBytes(simulation.group);
  const [member] = simulation.group.members.values();
  member!.protocols = [...member!.protocols, { name: '', metadata: Buffer.alloc(0) }];
  expect(estimateGroupBytes(simulation.group)).toBeGreaterThan(withMemberBytes);
});
