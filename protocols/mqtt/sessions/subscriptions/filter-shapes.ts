// Bounds the cost of matching a topic in the subscription tree. A filter's shape is the positions of its wildcards. A topic
// follows at most one path per shape, so the levels of all distinct shapes bound the nodes that it visits.
import { FairShare } from '../../../../storage/base/fair-share.ts';
import type { Owner } from '../../../access/owners.ts';
import { SHARE_PREFIX } from '../../../mapping/topic-filter.ts';

/** Shapes up to this length are not counted, because all of them together have only 126 nodes. */
const FREE_LEVELS_MAX = 6;
const LEVELS_MAX = 2048;
const LEVELS_PER_USER_MAX = 512;
const SHARE_LEVEL = SHARE_PREFIX.slice(0, -1);

export class FilterShapes {
  readonly #levels = new FairShare(LEVELS_MAX);
  /** A shape counts towards the user who first used it. */
  readonly #shapes = new Map<string, { readonly owner: Owner; references: number }>();

  /** Returns false, and adds nothing, if the filter has a new shape that does not fit. */
  tryAdd(levels: readonly string[], owner: Owner): boolean {
    const pattern = countedPattern(levels);
    if (pattern === undefined) return true;
    const shape = this.#shapes.get(pattern) ?? { owner, references: 0 };
    if (shape.references === 0) {
      const isOverUserLimit =
        owner !== undefined && this.#levels.heldBy(owner) + pattern.length > LEVELS_PER_USER_MAX;
      if (isOverUserLimit || !this.#levels.tryTake(owner, pattern.length)) return false;
      this.#shapes.set(pattern, shape);
    }
    shape.references++;
    return true;
  }

  remove(levels: readonly string[]): void {
    const pattern = countedPattern(levels);
    if (pattern === undefined) return;
    const shape = this.#shapes.get(pattern)!;
    if (--shape.references > 0) return;
    this.#shapes.delete(pattern);
    this.#levels.release(shape.owner, pattern.length);
  }
}

/** Filters without `+` share one path, and no topic reaches those under `$share`. */
function countedPattern(levels: readonly string[]): string | undefined {
  if (levels.length <= FREE_LEVELS_MAX || levels[0] === SHARE_LEVEL || !levels.includes('+'))
    return undefined;
  return levels.map((level) => (level === '+' ? '+' : 'l')).join('');
}
