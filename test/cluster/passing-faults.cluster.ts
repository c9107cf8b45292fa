// Four hubs and all their clients share one thread here, which takes too long for the slow tier.
import { it } from 'vitest';
import { expectRecoveryFrom } from '../end-to-end/passing-faults-scenario.ts';

it('every writer and follower continues after no leader', () => expectRecoveryFrom('no leader'), 300_000);
