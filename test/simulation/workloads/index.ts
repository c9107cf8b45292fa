// The workloads that a history chooses from.
import { compaction } from './compaction.ts';
import { deleteRecords } from './delete-records.ts';
import { groups } from './groups.ts';
import { producers } from './producers.ts';
import { topics } from './topics.ts';
import { transactions } from './transactions.ts';
import type { Workload } from './workload.ts';

export const WORKLOADS: Readonly<Record<string, Workload>> = {
  producers,
  transactions,
  groups,
  compaction,
  'delete-records': deleteRecords,
  topics,
};
