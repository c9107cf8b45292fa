// Decides which names the rules for `@devices` select, and whether a change of devices outdates any decision.
// Adding a device normally outdates none, so a production line does not make every connection recheck its rights.
import type { DeviceMarks } from '../../../protocols/port/index.ts';
import { USER_NAME_BYTES_MAX } from '../../config/definitions/user-names.ts';

/** With this many names remembered, every change counts as outdating. */
const UNSELECTED_MAX = 4096;

export class DeviceSelector {
  readonly #marks: DeviceMarks;
  /** The names that a decision has taken for other users. */
  readonly #unselected = new Set<string>();

  constructor(marks: DeviceMarks, onOutdated: () => void) {
    this.#marks = marks;
    marks.onChange((names) => {
      const isFull = this.#unselected.size >= UNSELECTED_MAX;
      if (!isFull && names.every((name) => this.#isMarked(name) && !this.#unselected.has(name))) return;
      this.#unselected.clear();
      onOutdated();
    });
  }

  selects(name: string): boolean {
    if (this.#isMarked(name)) return true;
    if (this.#unselected.size < UNSELECTED_MAX && name.length <= USER_NAME_BYTES_MAX)
      this.#unselected.add(name);
    return false;
  }

  /** A removed device cannot log in. It stays selected, because only the commands that it may read get receipts. */
  #isMarked(name: string): boolean {
    return this.#marks.added.has(name) || this.#marks.removed.has(name);
  }
}
