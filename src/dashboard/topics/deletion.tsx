// States which stored records a change of a topic's config would delete.

import type { ComponentChildren } from 'preact';
import { BOUND_WORDS, type Bound, upperBound } from '../../admin/bounds.ts';
import type { TopicOffsets } from '../../admin/topics/offset-routes.ts';
import type { RetentionPreview } from '../../admin/topics/retention-route.ts';
import type { TopicDetail } from '../../admin/topics/views.ts';
import { ApiError, get, path } from '../api/client.ts';
import { formatCount, plural } from '../format/numbers.ts';
import { withQuery } from '../state/route.ts';
import { formatSetting, limitOf } from './settings.ts';

type Config = Readonly<Record<string, string>>;

const HOUR_MS = 3_600_000;
const RETENTION_LIMITS = ['retention.ms', 'retention.bytes'];
const COMPACTION_DELAYS = ['min.compaction.lag.ms', 'delete.retention.ms'];

/** Whether the topic has a record of the last minute, so that a count is likely to grow. */
export async function isLive(topic: string): Promise<boolean> {
  const offsets = await get<TopicOffsets>(withQuery(path`topics/${topic}/offsets`, { at: '-1m' })).catch(
    () => undefined,
  );
  return offsets?.partitions.some(({ at: [found] }) => found!.reason !== 'end') ?? true;
}

/** An exact count becomes a lower bound as records arrive. An upper bound never does. */
export function boundOf(counted: Bound, isGrowing: boolean): Bound {
  return counted === 'exact' && isGrowing ? 'at-least' : counted;
}

/** Resolves to undefined if the change puts no record at risk. */
export async function describeDeletion(
  topic: string,
  name: string,
  value: string,
): Promise<ComponentChildren> {
  if (!['cleanup.policy', ...RETENTION_LIMITS, ...COMPACTION_DELAYS].includes(name)) return undefined;
  const { config, records: stored, recordsBound } = await get<TopicDetail>(path`topics/${topic}`);
  const before: Config = Object.fromEntries(config.map((entry) => [entry.name, entry.value]));
  const after = { ...before, [name]: value };
  const limitMs = limitIn(after, 'delete', 'retention.ms');
  const preview = (aheadMs: number) =>
    get<RetentionPreview>(
      withQuery(path`topics/${topic}/retention-preview`, {
        ms: limitMs && Math.max(0, limitMs - aheadMs),
        bytes: limitIn(after, 'delete', 'retention.bytes'),
        sparesBacklogs:
          name !== 'retention.ms' &&
          config.some((entry) => entry.name === 'retention.ms' && entry.source === 'default'),
      }),
    ).catch((error: unknown) => {
      // A leader may be down. The owner must still be able to change the limit.
      if (error instanceof ApiError && error.status >= 500) return undefined;
      throw error;
    });
  const now = await preview(0);
  const { records = stored, excessRecords = 0 } = now ?? {};
  const isTightened = (policy: string, limits: string[]) =>
    limits.some(
      (limit) =>
        (limitIn(after, policy, limit) ?? Number.POSITIVE_INFINITY) <
        (limitIn(before, policy, limit) ?? Number.POSITIVE_INFINITY),
    );
  const expires = excessRecords > 0 || isTightened('delete', RETENTION_LIMITS);
  const compacts = isTightened('compact', COMPACTION_DELAYS);
  if (records === 0 || !(expires || compacts)) return undefined;
  const [isGrowing, soon] = await Promise.all([isLive(topic), now && preview(HOUR_MS)]);
  const isEstimate = now?.recordsBound === 'at-most';
  const [age, size] = RETENTION_LIMITS.map((limit) => formatSetting(limit, after[limit] ?? ''));
  return (
    <>
      {expires && now === undefined && (
        <p>
          This can delete{' '}
          <b>
            all{' '}
            {recordsBound === 'exact'
              ? plural(records, 'record')
              : `of ${plural(records, 'record', recordsBound)}`}
          </b>
          . The number is not known, because a partition's leader cannot count them now.
        </p>
      )}
      {expires && now !== undefined && (
        <p>
          This deletes {BOUND_WORDS[boundOf(upperBound(excessRecords, isEstimate), isGrowing && !isEstimate)]}
          <b>
            {formatCount(excessRecords)} of {plural(records, 'record', now.recordsBound)}
          </b>
          {soon !== undefined && soon.excessRecords > excessRecords && (
            <>
              {' '}
              now, and <b>up to {formatCount(soon.excessRecords)} within an hour</b>
            </>
          )}
          . Others follow as they reach a limit (age: {age}; size per partition: {size}). A record stays until
          its whole segment is beyond the limit.
        </p>
      )}
      {compacts && (
        <p>
          Compaction can delete <b>{plural(records, 'record', 'at-most')}</b>. It keeps only the latest value
          of each key.
        </p>
      )}
      <p>Deleted records cannot be recovered.</p>
    </>
  );
}

/** Undefined if there is no limit, or the cleanup policy does not apply it. */
function limitIn(config: Config, policy: string, name: string): number | undefined {
  return config['cleanup.policy']?.includes(policy) ? limitOf(config[name] ?? '') : undefined;
}
