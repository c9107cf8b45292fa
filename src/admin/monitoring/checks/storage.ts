// Checks of disks, volumes and segments.
import { heaviestWriters, type LocatedWriter } from '../../../security/quotas/heaviest-writers.ts';
import type { AdminTarget } from '../../http/target.ts';
import { lowSpaceProblem, sizeFitProblem, sizeLimitProblem, withWriters } from '../disk-problems.ts';
import { type CheckContext, error, type Problem, pageLink, warning } from './problem.ts';

export async function* diskSpace({ target }: CheckContext): AsyncGenerator<Problem> {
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

export function* storage({ target }: CheckContext): Generator<Problem> {
  const { length } = target.scrubStatus().damaged;
  if (length > 0)
    yield error(
      'segments-damaged',
      `segments with missing or corrupt records: ${length}`,
      pageLink('overview'),
    );
}

export function* unreadableRecords({ target, principal }: CheckContext): Generator<Problem> {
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

export function* lostRecords({ target, principal }: CheckContext): Generator<Problem> {
  for (const { topic, partition, offset, endOffset } of target.scrubStatus().lost) {
    if (!target.hub.access.allows(principal, 'describe', 'topic', topic)) continue;
    const message = `partition ${topic}-${partition}: any records at offsets ${offset} to ${endOffset - 1} are lost, and readers skip them`;
    yield warning('records-lost', message, pageLink('topics', { topic }));
  }
}

export function* compactions({ target, principal }: CheckContext): Generator<Problem> {
  for (const { topic, partition, reason } of target.compactionFailures()) {
    if (!target.hub.access.allows(principal, 'describe', 'topic', topic)) continue;
    const message = `partition ${topic}-${partition} cannot be compacted: ${reason}`;
    yield warning('compaction-failing', message, pageLink('topics', { topic }));
  }
}

export function* segmentMerges({ target, principal }: CheckContext): Generator<Problem> {
  for (const { topic, partition, reason } of target.mergeFailures()) {
    if (!target.hub.access.allows(principal, 'describe', 'topic', topic)) continue;
    const message = `partition ${topic}-${partition}: small segments cannot be merged: ${reason}`;
    yield warning('merge-failing', message, pageLink('topics', { topic }));
  }
}

/** Readiness reports the volumes whose partitions are affected. */
export function* volumes({ target: { hub }, principal }: CheckContext): Generator<Problem> {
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
