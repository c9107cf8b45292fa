// Maps topics to directories under `topics/`. Topic names are case-sensitive and many file systems are not, so a new topic
// whose name differs only in case from an existing directory gets a numbered one: `plant`, `Plant+1`, `PLANT+2`. The rule
// applies on every file system, so that a data directory can be copied between them. Directories are never renamed.
import { join } from 'node:path';
import { StorageError } from '../errors.ts';
import { numberedDirectoryName, topicOfDirectoryName } from './file-names.ts';

interface Entry {
  readonly name: string;
  /** Id of the topic that last reserved the directory; undefined if the directory was only found on disk. */
  topicId: string | undefined;
}

export class TopicLayout {
  readonly #root: string;
  readonly #byTopic = new Map<string, Entry>();
  /** Directories per lower-case name. Layout 1 may have several on a case-sensitive file system. */
  readonly #countsByLowerCaseName = new Map<string, number>();

  /** @param root the path of `topics/` */
  constructor(root: string) {
    this.#root = root;
  }

  /** Registers the directories found on disk. @throws StorageError data-directory if a topic has two */
  load(names: readonly string[]): void {
    for (const name of names) {
      const topic = topicOfDirectoryName(name);
      const existing = this.#byTopic.get(topic);
      if (existing !== undefined) {
        throw new StorageError(
          'data-directory',
          `Topic "${topic}" has two directories, "${existing.name}" and "${name}". Move one of them out of ${this.#root}.`,
        );
      }
      this.#add(topic, name);
    }
  }

  has(topic: string): boolean {
    return this.#byTopic.has(topic);
  }

  /** The topic's directory, or the one that {@link reserve} would choose now. */
  pathOf(topic: string): string {
    return join(this.#root, this.#directoryName(topic));
  }

  reserve(topic: string, topicId: string): void {
    const entry = this.#byTopic.get(topic) ?? this.#add(topic, this.#directoryName(topic));
    entry.topicId = topicId;
  }

  /** Frees the name of a deleted directory, unless another incarnation of the topic has reserved it since. */
  release(topic: string, topicId: string): void {
    const entry = this.#byTopic.get(topic);
    if (entry === undefined || (entry.topicId !== undefined && entry.topicId !== topicId)) return;
    this.#byTopic.delete(topic);
    this.#changeCount(entry.name, -1);
  }

  #directoryName(topic: string): string {
    const entry = this.#byTopic.get(topic);
    if (entry !== undefined) return entry.name;
    let name = topic;
    for (let number = 1; this.#countsByLowerCaseName.has(name.toLowerCase()); number++) {
      name = numberedDirectoryName(topic, number);
    }
    return name;
  }

  #add(topic: string, name: string): Entry {
    const entry: Entry = { name, topicId: undefined };
    this.#byTopic.set(topic, entry);
    this.#changeCount(name, 1);
    return entry;
  }

  #changeCount(name: string, delta: number): void {
    const key = name.toLowerCase();
    const count = (this.#countsByLowerCaseName.get(key) ?? 0) + delta;
    if (count === 0) this.#countsByLowerCaseName.delete(key);
    else this.#countsByLowerCaseName.set(key, count);
  }
}
