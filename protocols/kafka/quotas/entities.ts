// Converts quota entities to and from Kafka's form (KIP-546), in which a null name is the default.
import type { QuotaEntity } from '../../port/index.ts';

export interface EntityPart {
  readonly entityType: string;
  readonly entityName: string | null;
}

export const ENTITY_FIELDS: ReadonlyMap<string, keyof QuotaEntity> = new Map([
  ['user', 'user'],
  ['client-id', 'clientId'],
]);

export function partsOf(entity: QuotaEntity): EntityPart[] {
  return [...ENTITY_FIELDS].flatMap(([entityType, field]) => {
    const name = entity[field];
    return name === undefined ? [] : [{ entityType, entityName: name === '*' ? null : name }];
  });
}

/** Returns an error message if the parts are invalid. */
export function entityOf(parts: readonly EntityPart[]): QuotaEntity | string {
  const entity: { user?: string; clientId?: string } = {};
  for (const { entityType, entityName } of parts) {
    const field = ENTITY_FIELDS.get(entityType);
    if (field === undefined) return unsupportedType(entityType);
    if (field in entity) return `Duplicate entity type ${entityType}.`;
    if (entityName === '*') return 'The name "*" is reserved. Use the default entity.';
    entity[field] = entityName ?? '*';
  }
  return entity;
}

export function unsupportedType(entityType: string): string {
  return `Quota entity type "${entityType.slice(0, 100)}" is not supported. Use user or client-id.`;
}
