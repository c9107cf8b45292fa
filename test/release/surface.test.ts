// Fails when a public name of a release disappears: restore the name or keep it as an alias, and do not edit the
// snapshot. Also fails when the package's API grows by a name that additions.ts does not list.
import '../helpers/preload.ts';
import { beforeAll, describe, expect, inject, it } from 'vitest';
import * as aedes from '../../src/aedes/aedes-store.ts';
import * as polylog from '../../src/polylog.ts';
import { ADDITIONS } from './additions.ts';
import { buildGraph, missingNames, withoutAdded } from './name-graph.ts';
import { LAST_RELEASE } from './released-program.ts';
import { memberEdges } from './runtime-members.ts';
import { collectSurface, readSnapshot, type Surface } from './surface.ts';

describe('the public surface', () => {
  let current: Surface;

  // Runs the compiler, two hubs and every command.
  beforeAll(async () => {
    expect(inject('buildError')).toBe('');
    current = await collectSurface({ polylog, aedes });
  }, 120_000);

  describe.each([
    '6687b7e',
    'a0536218',
    '9767107f',
    '20cf921e',
    '94673f31',
    '33eefbcc',
    'cc2b5241',
    '36d686c2',
    '02658e27',
  ])('of release %s', (release) => {
    it.each(Object.entries(readSnapshot(release)))('keeps its %s', (section, graph) => {
      expect(missingNames(graph, current[section] ?? {})).toEqual([]);
    });
  });

  it.each(Object.entries(ADDITIONS))('adds only the intended %s', (section, intended) => {
    const added = missingNames(current[section]!, readSnapshot(LAST_RELEASE)[section]!);
    expect(added.sort(), 'See test/release/additions.ts').toEqual(intended.toSorted());
  });
});

describe('comparing surfaces', () => {
  const graphOf = (value: object) => buildGraph<unknown>([['api', value]], memberEdges);
  const shared = { x: 1, y: 1 };
  const released = graphOf({ b: shared, c: shared });

  it.each([
    ['allows added names', { b: { ...shared, z: 1 }, c: shared, d: 1 }, []],
    ['allows a new path to a shared object', { a: shared, b: shared, c: shared }, []],
    ['reports a removed name', { b: shared }, ['api.c']],
    ['reports a name renamed on one of two paths', { b: shared, c: { x: 1, z: 1 } }, ['api.c.y']],
    ['reports the members of an emptied object', { b: {}, c: shared }, ['api.b.x', 'api.b.y']],
  ])('%s', (_title, current, missing) => {
    expect(missingNames(released, graphOf(current))).toEqual(missing);
  });

  it('omits new internal members, but not released members with the same name', () => {
    const current = graphOf({ b: { ...shared, z: 1 }, c: shared, x: { deep: 1 } });
    const pruned = withoutAdded(current, released, new Set(['.x']));
    expect([missingNames(released, pruned), missingNames(pruned, released)]).toEqual([[], ['api.b.z']]);
  });

  it('follows cycles', () => {
    const cyclic = { next: {} };
    cyclic.next = cyclic;
    expect(missingNames(graphOf(cyclic), graphOf(cyclic))).toEqual([]);
    expect(missingNames(graphOf(cyclic), graphOf({ next: {} }))).toEqual(['api.next.next']);
  });
});
