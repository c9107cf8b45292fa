// Fails when a name that the last release documented disappears, unless removals.ts lists it.
import '../helpers/preload.ts';
import { beforeAll, describe, expect, inject, it } from 'vitest';
import * as aedes from '../../src/aedes/aedes-store.ts';
import * as polylog from '../../src/polylog.ts';
import { buildGraph, missingNames, withLabels } from './name-graph.ts';
import { REMOVALS } from './removals.ts';
import { memberEdges } from './runtime-members.ts';
import { collectSurface, readSnapshot, type Surface } from './surface.ts';

describe('the public surface', () => {
  let current: Surface;

  // Runs the compiler, two hubs and every command.
  beforeAll(async () => {
    expect(inject('buildError')).toBe('');
    current = await collectSurface({ polylog, aedes });
  }, 120_000);

  it.each(Object.entries(readSnapshot()))('keeps the documented %s of the last release', (section, graph) => {
    const removed = missingNames(graph, current[section] ?? {});
    expect(removed.sort(), 'See test/release/removals.ts').toEqual((REMOVALS[section] ?? []).toSorted());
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

  it('omits a label, and the names that only it leads to', () => {
    const pruned = withLabels(graphOf({ b: shared, c: shared, d: { x: 1 } }), (label) => label !== '.d');
    expect([missingNames(released, pruned), missingNames(pruned, released)]).toEqual([[], []]);
  });

  it('follows cycles', () => {
    const cyclic = { next: {} };
    cyclic.next = cyclic;
    expect(missingNames(graphOf(cyclic), graphOf(cyclic))).toEqual([]);
    expect(missingNames(graphOf(cyclic), graphOf({ next: {} }))).toEqual(['api.next.next']);
  });
});
