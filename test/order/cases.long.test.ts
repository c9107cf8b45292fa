import { describe } from 'vitest';
import { describeCases } from './case-suite.ts';
import { oneNode } from './sites.ts';

describe('order on one node', () => describeCases(oneNode));
