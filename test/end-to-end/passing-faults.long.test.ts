// The passing faults of a single node. `cluster/passing-faults.cluster.ts` has the loss of a leader.
import { it } from 'vitest';
import { PASSING_FAULTS } from '../helpers/passing-faults.ts';
import { expectRecoveryFrom } from './passing-faults-scenario.ts';

it.each(Object.keys(PASSING_FAULTS).filter((fault) => fault !== 'no leader'))(
  'every writer and follower continues after %s',
  (fault) => expectRecoveryFrom(fault),
  120_000,
);
