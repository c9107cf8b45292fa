// Topics declared in the configuration file. Declared settings can be changed only in the file; other attempts are
// rejected with the declaration's location. Settings that the file omits can be changed freely.
import type { TopicConfigChange, TopicError } from '../../../protocols/port/index.ts';
import type { DeclaredTopic } from '../../config/broker-config.ts';

export class DeclaredTopics {
  #byName: ReadonlyMap<string, DeclaredTopic>;

  constructor(declared: readonly DeclaredTopic[]) {
    this.#byName = indexByName(declared);
  }

  replace(declared: readonly DeclaredTopic[]): void {
    this.#byName = indexByName(declared);
  }

  /** The `file:line` of the topic's declaration. */
  declaredAt(name: string): string | undefined {
    const declared = this.#byName.get(name);
    return declared && declarationLocation(declared);
  }

  checkDeletion(name: string): TopicError | undefined {
    const declared = this.#byName.get(name);
    return declared && declaredError(name, 'is declared', declarationLocation(declared), 'remove it');
  }

  checkAddPartitions(name: string): TopicError | undefined {
    const declared = this.#byName.get(name);
    if (declared === undefined || declared.partitions === -1) return undefined;
    const location = declared.origin?.partitions ?? declarationLocation(declared);
    return declaredError(name, `has ${declared.partitions} partitions declared`, location, 'change it');
  }

  /** @param config the topic's complete overrides after the proposed change */
  checkConfig(name: string, config: Readonly<Record<string, string>>): TopicError | undefined {
    const declared = this.#byName.get(name);
    if (declared === undefined) return undefined;
    for (const [key, value] of Object.entries(declared.config)) {
      if (Object.hasOwn(config, key) && config[key] === value) continue;
      const location = declared.origin?.config[key] ?? declarationLocation(declared);
      return declaredError(name, `has ${key}=${value} declared`, location, 'change it');
    }
    return undefined;
  }
}

/** The changes that make a topic match its declaration. Undeclared overrides are kept. */
export function changesToMatchDeclaration(
  { config }: DeclaredTopic,
  overrides: Readonly<Record<string, string>>,
): readonly TopicConfigChange[] {
  return Object.entries(config).flatMap(([name, value]) =>
    Object.hasOwn(overrides, name) && overrides[name] === value
      ? []
      : [{ name, operation: 'set' as const, value }],
  );
}

function indexByName(declared: readonly DeclaredTopic[]): ReadonlyMap<string, DeclaredTopic> {
  return new Map(declared.map((topic) => [topic.name, topic]));
}

function declarationLocation({ origin }: DeclaredTopic): string {
  return origin?.topic ?? 'the configuration';
}

function declaredError(name: string, declaration: string, location: string, remedy: string): TopicError {
  const message = `topic "${name}" ${declaration} at ${location}; ${remedy} there and reload`;
  return { error: 'declared', message, declaredAt: location };
}
