import { describe } from 'vitest';
import { describeCases } from '../order/case-suite.ts';
import { threeProcesses } from '../order/sites.ts';

describe('order on three processes', () => describeCases(threeProcesses));
