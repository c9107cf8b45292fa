// A soak's two measurements are many minutes apart, in which a shared machine's speed can halve. Start times are
// therefore scaled by a reference that cannot age: the start of a new, empty hub.
import { temporaryDirectory } from '../helpers/hub-process.ts';
import { SoakNode } from './node.ts';

export class MachineSpeed {
  #firstReferenceMs: number | undefined;

  /** Converts a duration that has just been measured to the machine's speed at the first call. */
  async scale(durationMs: number): Promise<number> {
    const referenceMs = await timeEmptyHub();
    this.#firstReferenceMs ??= referenceMs;
    return (durationMs * this.#firstReferenceMs) / referenceMs;
  }
}

async function timeEmptyHub(): Promise<number> {
  const directory = temporaryDirectory();
  const node = await SoakNode.create(directory.path, 1, ['kafka', 'mqtt', 'http']);
  try {
    node.configure({});
    const beganAtMs = performance.now();
    await node.start(0);
    return performance.now() - beganAtMs;
  } finally {
    await node.kill();
    directory.remove();
  }
}
