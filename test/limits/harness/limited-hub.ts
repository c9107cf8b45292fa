// A secured hub process with 1 GiB of memory and two users. `greedy` and `ordinary` may each use the topics, groups and
// transactional IDs that start with their name, and so the MQTT topics under `greedy/` and `ordinary/`.
//
// Creating a cgroup needs privileges, so the hub gets the limit from `server.memory_limit` and the heap size that Node
// chooses in such a cgroup, and its peak resident size is checked instead.

import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import {
  type HubProcess,
  startConfiguredHub,
  takeUnexpectedExits,
  temporaryDirectory,
} from '../../helpers/hub-process.ts';
import { withShippedSettings } from '../../helpers/shipped-config.ts';
import { HubClients, passwordOf } from './hub-clients.ts';

export { basicAuthorization, passwordOf } from './hub-clients.ts';

export const MIB = 1024 ** 2;
export const MEMORY_LIMIT_BYTES = 1024 * MIB;
const HEAP_LIMIT_MIB = 512;

/** `admin` has the role of that name. The other users have no role. */
function configText(extraToml: string, listenerToml: string, limitMiB: number): string {
  const listener = (name: string): string =>
    `[[listener]]\nname = "${name}"\nprotocol = "${name}"\nbind = "127.0.0.1:0"\nauth = ["plain"]\n${listenerToml}`;
  const user = (name: string): string => `[[user]]\nname = "${name}"\npassword = "${passwordOf(name)}"`;
  const rule = (resource: string): string =>
    `[[access]]\nuser = "*"\nallow = ["all"]\n${resource} = "{user}*"`;
  return [
    `[server]\ndata_dir = "data"\nmemory_limit = "${limitMiB}MiB"`,
    '[log]\nformat = "json"',
    ...['kafka', 'mqtt', 'http'].map(listener),
    ...['greedy', 'ordinary'].map(user),
    `${user('admin')}\nrole = "admin"`,
    ...['topic', 'group', 'transactional_id'].map(rule),
    ...['greedy', 'ordinary', 'ordinary-kafka'].map((name) => `[[topic]]\nname = "${name}"`),
    extraToml,
  ].join('\n');
}

type Directory = ReturnType<typeof temporaryDirectory>;

export class LimitedHub extends HubClients {
  readonly process: HubProcess;
  readonly #directory: Directory;

  private constructor(process: HubProcess, directory: Directory) {
    super(process);
    this.process = process;
    this.#directory = directory;
  }

  /**
   * @param extraToml further tables, such as `[mqtt]` or `[[quota]]`
   * @param listenerToml further keys of every listener
   */
  static async start(
    extraToml = '',
    listenerToml = '',
    limitMiB = MEMORY_LIMIT_BYTES / MIB,
  ): Promise<LimitedHub> {
    const directory = temporaryDirectory();
    writeFileSync(
      join(directory.path, 'polylog.toml'),
      withShippedSettings(configText(extraToml, listenerToml, limitMiB)),
    );
    return LimitedHub.#startIn(directory);
  }

  /** Kills the hub, and starts another on its data. The caller must stop that one. */
  async restart(heapMiB?: number): Promise<LimitedHub> {
    await this.process.kill();
    this.disconnect();
    return LimitedHub.#startIn(this.#directory, heapMiB);
  }

  static async #startIn(directory: Directory, heapMiB = HEAP_LIMIT_MIB): Promise<LimitedHub> {
    const config = join(directory.path, 'polylog.toml');
    const hub = await startConfiguredHub(directory.path, config, [`--max-old-space-size=${heapMiB}`]);
    return new LimitedHub(hub, directory);
  }

  /** The highest resident size since the hub started, plus that of its running schema worker. */
  peakResidentBytes(): number {
    const { pid } = this.process;
    const peakOf = (id: unknown) =>
      Number(/^VmHWM:\s+(\d+) kB/m.exec(readFileSync(`/proc/${id}/status`, 'utf8'))?.[1]) * 1024;
    let bytes = peakOf(pid);
    for (const child of readFileSync(`/proc/${pid}/task/${pid}/children`, 'utf8').match(/\d+/g) ?? []) {
      try {
        bytes += peakOf(child) || 0;
      } catch {
        // The worker has just ended.
      }
    }
    return bytes;
  }

  /** Throws if the hub has exited, or has used more memory than a cgroup would have allowed. */
  assertSurvived(): void {
    const [exit] = takeUnexpectedExits();
    if (exit !== undefined) throw new Error(exit);
    const peakBytes = this.peakResidentBytes();
    if (!(peakBytes <= MEMORY_LIMIT_BYTES))
      throw new Error(`the hub used ${Math.round(peakBytes / MIB)} MiB of ${MEMORY_LIMIT_BYTES / MIB} MiB`);
  }

  async stop(): Promise<void> {
    await this.process.kill();
    this.disconnect();
    this.#directory.remove();
  }
}
